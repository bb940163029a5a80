"""A cluster on hosts whose firewalls drop everything that the manual does not open."""

from lab import ServerTest, eventually
from runbooks import Operator
from workloads import await_database, await_web, busybox_image, start_database, start_web

NFTABLES = """
flush ruleset
table inet filter {
    chain input { type filter hook input priority filter; policy drop; iif lo accept; ct state established,related accept; }
    chain forward { type filter hook forward priority filter; policy drop; }
}
"""
# A service in the network 'bridge', for which Meseta adds no exception to Docker's policy.
BRIDGED = """
name = "bridged"
type = "service"
resources.cpus = 0.1
network = "bridge"
constraints = ["hostname == host2"]
ports = [{ container_port = 80, host_port = 31080 }]
command = "echo hello > index.html; exec busybox httpd -f -p 80"
"""


def start_docker(server):
    """Starts Docker with a web server at the port 8080."""
    server.run(f"""
        systemctl enable --now docker
        curl --silent --show-error --fail {busybox_image()} | docker load
        docker run --detach --init --restart=always --publish=8080:80 box:1 /busybox sh -c 'echo hello >index.html; exec /busybox httpd -f'
    """)


class Firewalls(ServerTest):
    def check_firewall(self, heading, enable, reload):
        """Sets up a cluster behind a firewall. Its services must work, also after a reload of the firewall and a reboot."""
        servers = first, second = self.start(1, 2)
        for server in servers:
            server.run(enable)
        operator = Operator()
        operator.paste("operations/networks.md", heading, servers)
        operator.set_up(first, second)
        start_database(first, second)
        start_web(first, second)
        await_web(second, first)
        self.assertNotIn("firewall", first.run("meseta doctor || true"))

        for server in servers:
            server.run(reload)
        await_web(second, first)
        second.await_boot(second.begin_reboot("systemctl reboot"))
        await_database(second, "start end start")
        await_web(second, first)
        return servers

    def test_ufw(self):
        first, second = self.check_firewall("ufw", "ufw --force enable; systemctl enable ufw", "ufw reload")
        second.run("ufw route delete allow in on meseta+; ufw route delete allow out on meseta+")
        eventually(lambda: "ufw route allow in on meseta+" in first.run("meseta doctor || true"))

    def test_nftables(self):
        enable = f"echo '{NFTABLES}' >/etc/nftables.conf; systemctl enable --now nftables"
        self.check_firewall("nftables", enable, "systemctl reload nftables")

    def test_firewalld(self):
        self.check_firewall("firewalld", "systemctl enable --now firewalld", "firewall-cmd --reload")

    def test_docker_and_iptables(self):
        """Docker starts after Meseta on the first server, and before it on the second one."""
        servers = first, second = self.start(1, 2)

        def await_all_services():
            for client, server in (first, second), (second, first):
                await_web(client, server)
                await_web(client, server, port=8080)

        start_docker(second)
        operator = Operator()
        operator.set_up(first, second)
        start_web(first, second)
        await_web(second, first)
        start_docker(first)
        await_all_services()
        for server in servers:
            server.run("systemctl restart docker")
        await_all_services()
        self.assertIn("-P FORWARD DROP", second.run("iptables --list-rules FORWARD"))
        second.await_boot(second.begin_reboot("systemctl reboot"))
        await_all_services()

        # Docker only sets this policy if it is the first to switch forwarding on, which is a race at a boot.
        for server in servers:
            server.run("""
                iptables -A INPUT -i lo -j ACCEPT
                iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
                iptables -P INPUT DROP
                iptables -P FORWARD DROP
            """)
        operator.paste("operations/networks.md", "iptables and Docker", servers)
        for server in servers:
            server.run("systemctl restart docker meseta-agent")
        first.write("bridged.toml", BRIDGED.encode())
        first.run("meseta submit bridged.toml --wait")
        await_web(first, second, port=31080)
        await_all_services()
