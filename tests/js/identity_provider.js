// An OpenID Connect provider on loopback: node identity_provider.js DIRECTORY REDIRECT_URI. It prints its issuer.
//
// DIRECTORY has its cert.pem and key.pem. While a file "forged" is there, its JSON replaces claims of each ID token;
// with the member "foreignKey", an unpublished key signs it. Any name logs in, and NAME.GROUP is in that group.
const crypto = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const https = require("node:https");
const { Provider } = require("../.cache/js/node_modules/oidc-provider");

const [directory, redirectUri] = process.argv.slice(2);
const read = (name) => fs.readFileSync(`${directory}/${name}`);
const newKey = () => crypto.generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
const key = newKey();

function forge(token, changes) {
  const [header, payload] = token.split(".");
  const claims = { ...JSON.parse(Buffer.from(payload, "base64url")), ...changes };
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString("base64url")}`;
  const signature = crypto.sign("sha256", Buffer.from(signed), changes.foreignKey ? newKey() : key);
  return `${signed}.${signature.toString("base64url")}`;
}

// The package's own login page loads a font from the internet.
async function logIn(provider, context) {
  const accountId = context.query.account;
  if (!accountId) {
    context.body = "<!doctype html><form><input name=account><button>Sign in</button></form>";
    return;
  }
  const grant = new provider.Grant({ accountId, clientId: "muster" });
  grant.addOIDCScope("openid groups");
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  context.redirect(await provider.interactionResult(context.req, context.res, result));
}

async function main() {
  const server = https.createServer({ cert: read("cert.pem"), key: read("key.pem") }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const provider = new Provider(`https://localhost:${server.address().port}`, {
    clients: [{ client_id: "muster", client_secret: "client-secret", redirect_uris: [redirectUri] }],
    claims: { groups: ["groups"] },
    cookies: { keys: [crypto.randomUUID()] },
    features: { devInteractions: { enabled: false } },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: sub.split(".").slice(1) }) }),
    jwks: { keys: [key.export({ format: "jwk" })] },
    pkce: { required: () => true },
    renderError: (context, error) => (context.body = error),
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
  });
  provider.use(async (context, next) => {
    if (context.path.startsWith("/interaction/")) return logIn(provider, context);
    await next();
    if (context.body?.id_token && fs.existsSync(`${directory}/forged`)) {
      context.body.id_token = forge(context.body.id_token, JSON.parse(read("forged")));
    }
  });
  server.on("request", provider.callback());
  console.log(provider.issuer);
}

main();
