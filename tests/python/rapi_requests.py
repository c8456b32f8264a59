"""Sends requests to the remote API and prints the status and the text of each answer.

  rapi_requests.py HOST:PORT [AT_ONCE] < REQUESTS

A line of input is a JSON list: method, path, user:password or null, and the body, as text or as a number of bytes. A fifth member is
a word: the request is repeated until an answer has it, or is a refusal. A sixth has more headers; null removes one.
AT_ONCE requests are sent side by side.
"""

import base64
import http.client
import json
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor

host, _, port = sys.argv[1].partition(":")
context = ssl._create_unverified_context()


def send(method, path, login, body, word="", more=None):
    headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {}
    headers = {name: value for name, value in {**headers, "Content-Type": "application/json", **(more or {})}.items() if value}
    content = "x" * body if isinstance(body, int) else body.encode()
    while True:
        connection = http.client.HTTPSConnection(host, int(port), context=context, timeout=60)
        try:
            connection.request(method, path, content, headers)
            answer = connection.getresponse()
            text = answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return [0, repr(error)]
        finally:
            connection.close()
        if answer.status != 200:
            return [answer.status, json.loads(text)["explain"] if text else ""]
        if word in text:
            return [answer.status, text]


with ThreadPoolExecutor(int(sys.argv[2]) if len(sys.argv) > 2 else 1) as pool:
    for answer in pool.map(lambda line: send(*json.loads(line)), sys.stdin.readlines()):
        print(json.dumps(answer), flush=True)
