start_agent --enforce_container_disk_quota
# The first task unpacks the project in its sandbox, the second one in a tree, and the third one only copies that.
for job in first second third; do
    meseta submit --wait --workplace=upload --name=$job --resources=disk:30 -- test -s data/large
done
has_trees 1
if meseta run --workplace=upload --resources=disk:15 true 2>../error; then false; fi
grep -q 'exceeds the limit' ../error
