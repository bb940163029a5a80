"""A cluster on hosts whose firewalls drop everything that the manual does not open."""

from lab import ServerTest, eventually
from runbooks import Operator
from workloads import await_database, await_web, start_database, start_web

NFTABLES = """
flush ruleset
table inet filter {
    chain input { type filter hook input priority filter; policy drop; iif lo accept; ct state established,related accept; }
    chain forward { type filter hook forward priority filter; policy drop; }
}
"""


class Firewalls(ServerTest):
    def check_firewall(self, heading, enable, reload):
        """Sets up a cluster behind a firewall. Its services must work, also after a reload of the firewall and a reboot."""
        servers = first, second = self.start(1, 2)
        for server in servers:
            server.run(enable)
        operator = Operator()
        operator.paste("firewalls.md", heading, servers)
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
