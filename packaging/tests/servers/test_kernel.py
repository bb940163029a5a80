"""What needs a kernel of its own. These servers are emulated, so each test takes minutes."""

from lab import ServerTest, VirtualServer, eventually
from runbooks import Operator
from workloads import await_database, await_web, busybox_image, start_database, start_web

# The manual's commands wait for a minute, which is too short here.
INIT = "meseta cluster init --timeout=8m"
RUN = "meseta run --quiet --master_timeout=5m --cpus=0.1"


class OwnKernel(ServerTest):
    def test_cgroup_v2_limits_a_task_and_a_power_cut_loses_nothing(self):
        [server] = self.start(1, kind=VirtualServer)
        server.run(INIT)
        self.assertIn("memory", server.fail(f"{RUN} --mem=32MB -- tail /dev/zero").lower())
        # On this kernel, a restarted agent cannot read the exit status of a process that it has not started.
        restart = "touch /srv/started; until [ -e /srv/restarted ]; do sleep 1; done; exit 7"
        server.run(f"meseta submit --master_timeout=5m --name=seven --cpus=0.1 -- sh -c '{restart}'")
        eventually(lambda: server.run("ls /srv/started"))
        server.run("systemctl restart meseta-agent; touch /srv/restarted")
        self.assertEqual(server.execute("meseta wait seven")[0], 7)
        start_database(server, server)
        server.cut_power()
        server.power_on()
        server.await_boot()
        await_database(server, "start start")

    def test_containers_of_two_hosts_communicate_through_wireguard(self):
        first, second = self.start(1, 2, kind=VirtualServer)
        first.run(INIT)
        token = first.run("meseta auth token create --role=agent 2>/dev/null")
        second.run(f"meseta host join --timeout=8m {token}@{first.address}:5050")
        start_web(first, second)
        await_web(second, first)
        eventually(lambda: first.run("ip link show type wireguard"))

    def test_home_directories_and_backups_are_on_nfs(self):
        """The server mounts its own exports. Root has no rights there, which is the default of NFS."""
        [server] = self.start(1, kind=VirtualServer)
        server.run(f"""
            install --directory --owner=alice --group=alice --mode=700 /srv/nfs/alice /srv/nfs/alice/project
            install --directory --owner=nobody --mode=700 /srv/nfs/backups
            systemctl start nfs-server
            exportfs -o rw,root_squash,no_subtree_check {server.address}:/srv/nfs
            mkdir /nfs
            mount -t nfs4 {server.address}:/srv/nfs /nfs
            echo 'backup_dir = "/nfs/backups"' >>/etc/meseta/master.toml
        """)
        self.assertIn("Permission denied", server.fail("ls /nfs/alice"))
        server.run(INIT)

        server.run("meseta auth user add alice; meseta team create lab --members=alice; meseta team add lab --host_paths=/nfs/alice")
        job = f"{RUN} --team=lab --mem=64MB --workplace=shared"
        server.run(f"""runuser --user=alice -- sh -ec '
            cd /nfs/alice/project
            echo hello >input
            {job} -- cp input from-host
            {job} --image={busybox_image()} -- /busybox cp from-host from-image
        '""")
        self.assertEqual(server.run("cd /srv/nfs/alice/project; stat --format=%U from-image; cat from-image"), "alice\nhello")

        Operator().back_up(server)
        self.assertIn("verified", server.run("meseta cluster backup inspect /srv/nfs/backups --key=prod.key"))
