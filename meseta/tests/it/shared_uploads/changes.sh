# This seals the upload. The other scripts have plain ones.
chmod 600 data/kept
cat >change <<'END'
set -ex
test "$(cat edited deleted link /settings | busybox xargs)" = "original original original original"
test "$(busybox stat -c %u . data data/kept | busybox sort -u)" = "$(busybox id -u)"
# An overlay would ignore `fsync`, and could not hold the storage of a container engine.
for path in . "$MESETA_SCRATCH" /scratch; do
    test "$(busybox stat -f -c %t "$path")" != 794c7630
done
echo changed >>edited
busybox rm deleted
busybox mv moved renamed
END
cat >../job.toml <<END
name = 'changes'
type = 'batch'
workplace = 'upload'
image = 'busybox'
user = 'nobody'
command = 'sh change'
volumes = [
    { path = '/settings', host_path = 'conf/settings', read_only = true },
    { path = '/scratch', scratch = true },
    { path = '/mounted', local = 'project/conf', read_only = true },
]
END
touch -d 2020-01-01 change .
start_agent
for job in first second third fourth; do
    meseta submit --wait --name=$job ../job.toml || { meseta logs $job; false; }
done
has_trees 1
eventually has_copies 1

# The sandbox has all files on the host.
for sandbox in "$work"/slaves/*/frameworks/*/executors/*/runs/latest; do
    cmp data/large "$sandbox/data/large"
    test "$(cat "$sandbox"/{edited,renamed/file} | xargs)" = "original changed original"
    test ! -e "$sandbox/deleted"
done
meseta job results fourth . --into=../results
test "$(cd ../results && find . -type f | sort | xargs)" = "./edited ./renamed/file"
