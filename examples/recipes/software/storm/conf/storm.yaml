# The settings that servers and clients share. The host names are those of the jobs in storm.toml.
storm.zookeeper.servers: [zookeeper-0]
nimbus.seeds: [nimbus-0]
worker.childopts: "-Xmx%HEAP-MEM%m -XX:-UsePerfData -XX:+ExitOnOutOfMemoryError -Dsun.net.inetaddr.ttl=1"
supervisor.slots.ports: [6700, 6701]
