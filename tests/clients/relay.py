"""A relay in front of a master's socket, with which a test loses or alters answers."""

from concurrent.futures import ThreadPoolExecutor

import grpc


class Lost(Exception):
    """Raised by a relay's filter, to break the call in place of a response."""


class Relay(grpc.GenericRpcHandler):
    """A context manager that passes each response through `filter(method name, bytes)`."""

    def __init__(self, cluster, filter=lambda _, response: response, node="node1"):
        self.socket, self.upstream = str(cluster.dir / "relay.sock"), cluster.dir / node / "run/master.sock"
        self.filter, self.calls = filter, []

    def __enter__(self):
        self.server = grpc.server(ThreadPoolExecutor(8), [self])
        self.server.add_insecure_port(f"unix:{self.socket}")
        self.server.start()
        return self

    def __exit__(self, *_):
        self.server.stop(0).wait(60)

    def service(self, details):
        name = details.method.rpartition("/")[2]
        self.calls.append(name)

        def forward(requests, context):
            options = [("grpc.default_authority", "localhost"), ("grpc.use_local_subchannel_pool", 1)]
            with grpc.insecure_channel(f"unix:{self.upstream}", options) as channel:
                call = channel.stream_stream(details.method)(iter(list(requests)), 180, details.invocation_metadata)
                context.add_callback(call.cancel)
                try:
                    for response in call:
                        yield self.filter(name, response)
                except Lost:
                    context.abort(grpc.StatusCode.UNAVAILABLE, "connection lost")
                except grpc.RpcError as error:
                    context.set_trailing_metadata(error.trailing_metadata())
                    context.abort(error.code(), error.details())

        return grpc.stream_stream_rpc_method_handler(forward)
