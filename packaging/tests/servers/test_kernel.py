"""What needs a kernel of its own. These servers are emulated, so each test takes minutes."""

from lab import ServerTest, VirtualServer, eventually
from workloads import await_database, await_web, start_database, start_web

# The manual's commands wait for a minute, which is too short here.
INIT = "meseta init --timeout=8m"
RUN = "meseta run --quiet --master_timeout=5m --cpus=0.1"


class OwnKernel(ServerTest):
    def test_cgroup_v2_limits_a_task_and_a_power_cut_loses_nothing(self):
        [server] = self.start(1, kind=VirtualServer)
        server.run(INIT)
        self.assertIn("memory", server.fail(f"{RUN} --mem=32MB -- tail /dev/zero").lower())
        start_database(server, server)
        server.cut_power()
        server.power_on()
        server.await_boot()
        await_database(server, "start start")

    def test_containers_of_two_hosts_communicate_through_wireguard(self):
        first, second = self.start(1, 2, kind=VirtualServer)
        first.run(INIT)
        token = first.run("meseta token create --role=agent 2>/dev/null")
        second.run(f"meseta join --timeout=8m {token}@{first.address}:5050")
        start_web(first, second)
        await_web(second, first)
        eventually(lambda: first.run("ip link show type wireguard"))
