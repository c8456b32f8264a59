"""Documentation of the options that the plugins share."""


class ModuleDocFragment:
    DOCUMENTATION = """
requirements:
  - The Python package in C(clients/python) of Muster's source. Do not install it from a public index.
options:
  master:
    description:
      - The master candidates as C(HOST:PORT), or the absolute paths of their sockets.
      - Defaults to E(MUSTER_MASTER), then E(MUSTER_SOCKET), then the local master's socket.
    type: list
    elements: str
  token:
    description: An API token. Defaults to E(MUSTER_TOKEN).
    type: str
  token_file:
    description: A file with an API token. Defaults to E(MUSTER_TOKEN_FILE).
    type: path
  ca:
    description: The file with the certificate of the cluster's CA. Defaults to E(MUSTER_CA).
    type: path
  cert:
    description: The file with a client certificate. Defaults to E(MUSTER_CERT).
    type: path
  key:
    description: The file with that certificate's key. Defaults to E(MUSTER_KEY).
    type: path
  connect_timeout:
    description: Seconds to wait for a response, or for a lost master's successor.
    type: float
    default: 60
"""

    MODULE = """
options:
  state:
    description: Whether the object should exist.
    type: str
    choices: [present, absent]
    default: present
  reason:
    description: The reason for the change, which hooks and the job list show.
    type: str
    default: ""
  wait_timeout:
    description: Seconds to wait for the job. After that the task fails, and the job continues.
    type: float
    default: 3600
attributes:
  check_mode:
    description: Submits the change as a dry run, so that the site's pre hooks can deny it.
    support: full
  diff_mode:
    description: Shows the values that differ.
    support: full
notes:
  - A failed task returns C(reason), C(object_kind) and C(object_name) for a refusal, or C(objections) for a denial.
"""
