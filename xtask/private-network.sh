#!/bin/sh
# private-network.sh PROGRAM [ARGUMENT...]: runs a test in a network that looks like that of a virtual machine, and fails if the test
# sends a packet beyond its host. runner.sh calls it as root, in a new network namespace.
set -eu

# Virtual machines do use the addresses that are reserved for documentation, so this host has all those of IPv4.
# Both ends of the device's cable are here, so the default route leads nowhere.
ip -batch - <<END
link set lo up
link add uplink type veth peer name nowhere
link set nowhere addrgenmode none
link set nowhere up
link set uplink up
address add 192.0.2.2/24 dev uplink
route add local 192.0.2.0/24 dev uplink src 192.0.2.2
route add local 198.51.100.0/24 dev uplink src 192.0.2.2
route add local 203.0.113.0/24 dev uplink src 192.0.2.2
route add default via 169.254.0.1 dev uplink onlink
address add 2001:db8::1/64 dev uplink nodad
route add default via 2001:db8::fe
END

# The kernel itself announces the device with the packets of the first two rules.
# A test may discover the device's own address. A packet for another reserved address would leave most hosts, and so would a query
# that systemd-resolved receives at 127.0.0.53.
nft --file - <<END
table inet escapes {
    set ipv4 { type ipv4_addr . inet_proto . inet_service; flags dynamic; }
    set ipv6 { type ipv6_addr . inet_proto . inet_service; flags dynamic; }
    chain record {
        add @ipv4 { ip daddr . meta l4proto . th dport }
        add @ipv6 { ip6 daddr . meta l4proto . th dport }
        drop
    }
    chain outgoing {
        type filter hook postrouting priority 0;
        icmpv6 type { mld-listener-report, mld2-listener-report, nd-router-solicit, nd-neighbor-solicit } accept
        meta l4proto igmp accept
        oifname uplink goto record
        ip daddr 192.0.2.2 accept
        ip daddr { 192.0.2.0/24, 198.51.100.0/24, 203.0.113.0/24, 127.0.0.53 } goto record
    }
}
END

status=0
"$@" || status=$?

table=$(nft list table inet escapes)
destinations=$(echo "$table" | grep -oE '[0-9a-f.:]+ \. [a-z0-9-]+ \. [0-9]+' || true)
if [ -n "$destinations" ]; then
    echo "error: a test has sent packets beyond its host, to (address . protocol . port):" >&2
    echo "$destinations" >&2
    echo "Use a server on 127.0.0.1 instead. Port 53 means that the test has looked up a name." >&2
    exit 1
fi
exit $status
