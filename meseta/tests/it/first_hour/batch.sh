meseta local --run 'echo hello' | has '^hello'
meseta local start
meseta help logs | has --follow
meseta help host drain | has drain
meseta run -- echo hello | has '^hello'
printf 'test:\n\ttouch tested\n' >Makefile
meseta run --cpus=2 --mem=1GB -- make test
test -e tested
in_terminal 'meseta run -it --image=busybox -- sh'

# A local cluster has no GPUs.
echo 'print("trained")' >train.py
meanwhile 'has "never fit" <~/output' meseta run --gpus=1 --file=train.py --time_limit=2h python3 train.py
{ meseta job plan --nodes=4 --gpus=8 -- torchrun train.py || true; } 2>&1 | has 'never fit'
refused 'need more CPUs, GPUs' meseta run --steps -- meseta job step --tasks=1 --gpus_per_task=1 ./evaluate
meseta run --steps -- meseta job step python3 train.py | has trained

# The tasks wait until this script releases its lock.
printf '#!/bin/sh\necho $MESETA_INDEX >>started\nexec flock --shared gate echo done\n' >sim.sh
chmod +x sim.sh
exec {gate}>gate
flock $gate
meseta submit --name=sweep --array=0-49%10 -- ./sim.sh
eventually 'has "^3$" <started'
meseta job why sweep | has sweep
eventually 'meseta job why sweep.3 | has running'
meseta job requeue sweep.3
eventually '[ "$(grep -cx 3 started)" = 2 ]'
meseta job hold sweep
meseta job why sweep | has 'held\|hold'
meseta job set sweep --priority=5 --time_limit=2h
meseta job file sweep | has 'priority = 5'
meseta job release sweep
flock --unlock $gate
meseta wait sweep
test "$(sort -u started | wc -l)" = 50
meseta job rm sweep
meseta submit --name=sweep --array=2-3 --workplace=upload --results=logs --command='mkdir logs; echo 1,2 >logs/a.csv; [ $MESETA_INDEX = 2 ] || exec sleep 600'
eventually 'meseta status sweep | has "1 succeeded"'
meseta stop sweep.3 --wait
meseta job results sweep
find . -name a.csv | has logs
meseta job results sweep 'logs/*.csv' --into=tables
find tables | has a.csv

meseta team create ml
meseta submit --team=ml --name=later --hold -- true
meanwhile 'has later <~/output' meseta job queue --team=ml --watch

meseta submit --name=nightly --cron='0 3 29 2 *' --workplace=sandbox --command='mkdir out; touch out/summary; echo warning >&2'
meseta job trigger nightly --wait
meseta logs --stderr -n 20 nightly 2>&1 | has warning
meseta task show nightly | has nightly
meseta task files nightly out | has summary
refused failed meseta submit --name=build --workplace=sandbox --wait --command='mkdir out; echo broken >out/report.html; exit 1'
meseta job list --filter state=failed | has build
meseta task list --filter state=failed -o wide | has build
meseta task cp build:out/report.html .
has broken <report.html

serve='busybox httpd -f -h . -p'
meseta submit --name=notebook --network=none --command="$serve 8888"
meseta submit --name=train --command="trap 'touch saved' USR1; $serve 6006 & while :; do sleep 1; done"
meseta submit --name=console --workplace=sandbox --command='while :; do echo tick; sleep 1; done'
meseta submit --name=worker --array=1-2 -- sleep 600
eventually '[ "$(meseta task list | grep -c running)" = 5 ]'
meanwhile 'curl -s localhost:8888/train.py | has trained' meseta job port-forward notebook 8888
meanwhile 'curl -s localhost:16006/train.py | has trained' meseta job port-forward train 16006:6006
in_terminal 'meseta job ssh train'
meseta job ssh --print_config | has ProxyCommand
meseta job signal USR1 train
eventually 'test -e saved'
meanwhile 'has tick <~/output' meseta task attach console
meseta task kill --all --grace_period=30s worker
eventually 'meseta task list --filter state=killed | has worker'
