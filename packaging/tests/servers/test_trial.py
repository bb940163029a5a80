"""The first weeks of a new operator, who has only the manual."""

from lab import ServerTest
from runbooks import Operator
from workloads import await_database, await_masters, await_task, await_web, cluster_id, start_database, start_web

FIREWALL = "ufw --force enable; systemctl enable ufw"


class Trial(ServerTest):
    def assert_healthy(self, servers, database_log):
        """The database is on the second server. Each server must pass requests on to the web service."""
        await_masters(servers[1], 3)
        await_database(servers[1], database_log)
        for number, server in enumerate(servers):
            await_web(servers[number - 1], server)
            self.assertIn("Status: active", server.run("ufw status"))

    def test_three_servers_with_a_firewall_survive_reboots_an_upgrade_and_a_new_disk(self):
        servers = first, second, third = self.start(1, 2, 3)
        operator = Operator()
        for server in servers:
            server.run(FIREWALL)
        operator.paste("operations/networks.md", "ufw", servers)
        operator.set_up_three_masters(*servers)
        cluster = cluster_id(first)
        start_database(first, second)
        start_web(first, third)
        self.assert_healthy(servers, "start")

        [reboot] = operator.commands("operations/servers.md", "Reboot a server")
        for server in servers:
            server.await_boot(server.begin_reboot(reboot))
            self.assert_healthy(servers, "start" if server is first else "start end start")

        leader = first.run("meseta cluster master list | grep -w leader")
        for server in sorted(servers, key=lambda server: server.address in leader):
            server.download_next_release()
            operator.follow("operations/upgrades.md", "Upgrade host by host", server)
            self.assert_healthy(servers, "start end start")

        first = self.replace(first)
        first.run(FIREWALL)
        operator.paste("operations/networks.md", "ufw", [first])
        first.download_next_release()
        operator.follow("operations/upgrades.md", "Upgrade host by host", first)
        operator.follow("operations/masters.md", "Replace a failed disk", second, second, first)
        self.assertEqual(cluster_id(first), cluster)
        await_task(second, first)
        self.assert_healthy([first, second, third], "start end start")
