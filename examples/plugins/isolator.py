#!/usr/bin/env python3
"""Runs containers with the lowest priority. usage: meseta agent --isolator_programs=/path/to/isolator.py"""
import json, os, sys

if sys.argv[1] == "isolate":
    os.setpriority(os.PRIO_PROCESS, json.load(sys.stdin)["pid"], 19)
