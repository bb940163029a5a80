# The settings that servers and clients share. The host names are those of the jobs in storm.toml.
storm.zookeeper.servers: [zookeeper-0]
nimbus.seeds: [nimbus-0]
worker.childopts: "-Xmx%HEAP-MEM%m -XX:-UsePerfData -XX:+ExitOnOutOfMemoryError -Dsun.net.inetaddr.ttl=1"
supervisor.slots.ports: [6700, 6701]
# A restarted Nimbus assigns no workers until the earlier supervisors have reported, or until this time has passed.
# A restarted supervisor has a new ID, so the default would stop a topology for ten minutes.
supervisor.worker.heartbeats.max.timeout.secs: 60
