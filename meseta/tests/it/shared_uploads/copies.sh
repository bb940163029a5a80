start_agent
sweep first --user=nobody
sweep second --user=nobody
eventually has_copies 1
sweep other-user --user=daemon
eventually has_copies 2
meseta team create lab
sweep other-team --user=nobody --team=lab
eventually has_copies 3
has_trees 3
test "$(stat -c %u:%a "$work"/fetch/meseta-tree-* | sort -u)" = 0:700

stop_agent
mv "$work" /tmp/moved
work=/tmp/moved
start_agent --fetcher_cache_size=0B
has_trees 0
meseta task cp second.3:data ../got
cmp data/large ../got/large
test "$(cat "$work"/slaves/*/frameworks/*/executors/second*/runs/latest/edited | sort -u | xargs)" = "1 2 3 4 original"

sweep unshared --user=nobody
has_trees 0
has_copies 7
