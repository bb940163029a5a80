#!/usr/bin/env python3
"""Labels each task with the principal that launches it, and logs removed agents.

usage: meseta master --hooks=/path/to/master_hook.py
"""
import json
import sys

event, details = sys.argv[1], json.load(sys.stdin)
if event == "launch":
    owner = details["principal"] or "operator"
    print(json.dumps({"labels": {task["task_id"]: {"owner": owner} for task in details["tasks"]}}))
elif event == "agents_removed":
    print("hook: removed agents:", *details["agent_ids"], file=sys.stderr)
