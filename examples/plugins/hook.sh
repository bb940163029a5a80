#!/bin/sh
# Gives each task the version of the host's kernel. usage: meseta agent --hooks=/path/to/hook.sh
if [ "$1" = prepare ]; then
    echo "{\"environment\": {\"HOST_KERNEL\": \"$(uname -r)\"}}"
fi
