truncate -s 512M /tmp/disk
mkfs.xfs -q /tmp/disk
mkdir "$work"
mount -o loop /tmp/disk "$work"
used_megabytes() {
    df --output=used -m "$work" | tail -1
}
before=$(used_megabytes)
start_agent
meseta submit --workplace=upload --array=1-8 --name=sweep --command='touch started; sleep 600'
have_started() {
    test "$(find "$work/slaves" -name started | wc -l)" = 8
}
eventually have_started
# The chunks, the tree and the first sandbox have 20 MB each.
test $(($(used_megabytes) - before)) -lt 100
meseta stop sweep
eventually has_copies 1
