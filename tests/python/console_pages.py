"""Logs in to the console, and prints the status and the text of each page: console_pages.py ADDRESS USER < REQUESTS

The user's password is its name. A line of input is a JSON list: a path, the values of a form if it is to be posted, and
headers to send instead of those of a same-origin request.
"""

import http.client
import json
import ssl
import sys
from urllib.parse import urlencode

server, user = sys.argv[1:]


def send(path, form=None, headers=None, cookie=""):
    connection = http.client.HTTPSConnection(server, context=ssl._create_unverified_context(), timeout=60)
    headers = {"Cookie": cookie} | (headers or {"Sec-Fetch-Site": "same-origin"})
    connection.request("POST" if form else "GET", path, urlencode(form) if form else None, headers)
    return connection.getresponse()


session = send("/console/login", {"name": user, "password": user}).getheader("Set-Cookie").split(";")[0]
for line in sys.stdin:
    answer = send(*json.loads(line), cookie=session)
    print(json.dumps([answer.status, answer.read().decode()]))
