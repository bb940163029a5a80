#!/usr/bin/env python3
"""Accepts 'Authorization: Basic' with the keys in the file 'keys' beside this program, whose lines are 'PRINCIPAL ROLE SHA256'.
usage: meseta master --http_authenticators=/path/to/authenticator.py"""
import base64, hashlib, hmac, json, pathlib, sys

scheme, _, value = json.load(sys.stdin)["authorization"].partition(" ")
if scheme == "Basic":
    name, _, key = base64.b64decode(value).partition(b":")
    for line in pathlib.Path(__file__).with_name("keys").read_text().splitlines():
        principal, role, digest = line.split()
        if principal.encode() == name and hmac.compare_digest(digest, hashlib.sha256(key).hexdigest()):
            json.dump({"principal": principal, "role": role}, sys.stdout)
