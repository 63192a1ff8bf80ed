#!/bin/sh
set -e
ask() { curl -fsS --noproxy '*' --max-time 60 "$@" 127.0.0.1:8000; }
ask -X POST --retry 60 --retry-delay 1 --retry-connrefused
for second in 1 2 3; do sleep 1; ask; done
