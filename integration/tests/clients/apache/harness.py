"""Masters and agents of both kinds, and a framework with the C++ driver of Mesos."""
import getpass, itertools, json, os, re, signal, socket, subprocess, sys, time, urllib2
from mesos.interface import Scheduler, mesos_pb2 as pb
from mesos.scheduler import MesosSchedulerDriver

HERE = os.path.dirname(os.path.abspath(__file__))
PACKAGES = os.environ['PYTHONPATH']
RESOURCES = 'cpus:2;mem:1024;disk:1024'
daemons, numbers = [], itertools.count()


def wait_for(description, condition):
    deadline = time.time() + int(os.environ.get('TEST_TIMEOUT', 120))
    while time.time() < deadline:
        result = condition()
        if result:
            return result
        time.sleep(0.05)
    raise AssertionError('timed out: ' + description)


class Daemon(object):
    def __init__(self, command, address, variables={}):
        self.command, self.log = command, 'daemon-%d.log' % next(numbers)
        output = open(self.log, 'w')
        self.process = subprocess.Popen(
            command, env=dict(os.environ, **variables), stdin=subprocess.PIPE, stdout=output, stderr=output, close_fds=True)
        daemons.append(self)
        self.address = self.logged(address + r'.*?(127\.0\.0\.1:\d+)').group(1)

    def logged(self, pattern):
        return wait_for('%s in %s' % (pattern, self.log), lambda: re.search(pattern, open(self.log).read()))

    def state(self):
        return json.load(urllib2.build_opener(urllib2.ProxyHandler({})).open('http://%s/master/state' % self.address))

    def follow(self, master):
        self.process.stdin.write(master.address + '\n')
        self.process.stdin.flush()

    def kill(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def restart(self):
        self.kill()
        return Daemon([word.replace('--port=0', '--port=' + self.port()) for word in self.command], 'listening on')

    def port(self):
        return self.address.split(':')[1]

    def stop(self):
        # An agent of Meseta removes its containers after two signals.
        for _ in range(100 if 'agent' in self.command else 0):
            if self.process.poll() is None:
                self.process.send_signal(signal.SIGUSR1)
                time.sleep(0.1)
        self.kill()


def meseta(kind, **flags):
    flags = dict(dict(ip='127.0.0.1', port=0, work_dir=os.path.abspath('work-%d' % next(numbers))), **flags)
    if kind == 'agent':
        flags = dict(dict(resources=RESOURCES, executor_reregistration_timeout='15secs'), **flags)
    return Daemon([sys.argv[1], kind] + ['--%s=%s' % flag for flag in flags.items()], 'listening on')


def mesos(kind, port='0', zk_url='', **flags):
    work = os.path.abspath('work-%d' % next(numbers))
    flags = dict(dict(resources=RESOURCES, allocation_interval='100ms'), **flags)
    flags.update(work_dir=work, runtime_dir=work + '/run', fetcher_cache_dir=work + '/cache', registry='in_memory', hostname='127.0.0.1',
                 num_slaves=str(int(kind == 'agent')), launcher='posix', launcher_dir=HERE, systemd_enable_support='false')
    variables = dict((('MESOS_' + name.upper(), value) for name, value in flags.items()), LIBPROCESS_PORT=port, ZK_URL=zk_url)
    return Daemon([sys.executable, HERE + '/daemon.py'], 'started on', variables)


class Ensemble(object):
    """Three masters of Meseta, whose `address` starts with zk://."""

    def __init__(self, **flags):
        self.sockets = []
        members = [dict(id=id, port=self.reserve_port(), zk_port=self.reserve_port()) for id in (1, 2, 3)]
        flags.update(peers=','.join('%(id)d=127.0.0.1:%(port)d' % member for member in members), election_timeout='2secs')
        self.masters = [meseta('master', **dict(flags, **member)) for member in members]
        self.address = 'zk://ann:unused@%s/mesos' % ','.join('127.0.0.1:%(zk_port)d' % member for member in members)

    def reserve_port(self):
        reserved = socket.socket()
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(('127.0.0.1', 0))
        self.sockets.append(reserved)
        return reserved.getsockname()[1]

    def at(self, port):
        return [master for master in self.masters if master.port() == str(port)][-1]


def scalar(name, amount, **more):
    return pb.Resource(name=name, type=pb.Value.SCALAR, scalar=dict(value=amount), **more)


class Framework(Scheduler):
    def __init__(self, master, secret=None, id=None):
        self.id, self.offers, self.states, self.messages, self.errors, self.agents = None, [], {}, {}, [], {}
        info = pb.FrameworkInfo(user=getpass.getuser(), name='test', role='db', principal='ann', checkpoint=True, failover_timeout=600, id=id)
        login = [pb.Credential(principal='ann', secret=secret)] if secret else []
        self.driver = MesosSchedulerDriver(self, info, master.address, 1, *login)
        self.driver.start()

    def registered(self, driver, id, master):
        self.id = id
        self.master = master

    def reregistered(self, driver, master):
        self.master = master

    def disconnected(self, driver):
        del self.offers[:]

    def resourceOffers(self, driver, offers):
        self.offers.extend(offers)

    def offerRescinded(self, driver, id):
        self.offers[:] = [offer for offer in self.offers if offer.id != id]

    def statusUpdate(self, driver, status):
        print(status.task_id.value, pb.TaskState.Name(status.state), status.message)
        self.states[status.task_id.value] = status.state

    def frameworkMessage(self, driver, executor, agent, data):
        self.messages[executor.value] = data

    def error(self, driver, message):
        self.errors.append(message)

    def accept(self, operations, wanted=lambda offer: True):
        offer = wait_for('an offer', lambda: filter(wanted, self.offers))[0]
        self.offers.remove(offer)
        self.driver.acceptOffers([offer.id], [pb.Offer.Operation(**one) for one in operations(offer)], pb.Filters(refuse_seconds=0))
        return offer.slave_id

    def launch(self, name, command=None, state=pb.TASK_RUNNING):
        """Launches a task on an agent that has none with a custom executor, and waits for a state."""
        executor = 'PYTHONPATH=%s LIBPROCESS_IP=127.0.0.1 exec %s %s/executor.py' % (PACKAGES, sys.executable, HERE)
        task = dict(name=name, task_id=dict(value=name), resources=[scalar('cpus', 0.5), scalar('mem', 128)])
        task.update(dict(command=dict(value=command)) if command else dict(executor=dict(executor_id=dict(value=name), command=dict(value=executor))))
        launch = lambda offer: [dict(type='LAUNCH', launch=dict(task_infos=[dict(task, slave_id=offer.slave_id)]))]
        self.states.pop(name, None)
        agent = self.accept(launch, lambda offer: not offer.executor_ids)
        wait_for('the launch of ' + name, lambda: self.states.get(name) in (state, pb.TASK_LOST))
        # The master has rescinded the offer, for example after a repeated subscription.
        if self.states[name] == pb.TASK_LOST:
            return self.launch(name, command, state)
        self.agents[name] = agent

    def echo(self, name):
        """Returns the reply of an executor. Messages may get lost while its agent registers."""
        self.messages.pop(name, None)
        send = lambda: self.driver.sendFrameworkMessage(pb.ExecutorID(value=name), self.agents[name], 'hello')
        return wait_for('the reply of ' + name, lambda: send() and self.messages.get(name))

    def kill(self, name):
        self.driver.killTask(pb.TaskID(value=name))
        wait_for('the end of ' + name, lambda: self.states.get(name) == pb.TASK_KILLED)

    def create_volume(self):
        reserved = dict(role='db', reservation=dict(principal='ann'))
        disk = dict(persistence=dict(id='data', principal='ann'), volume=dict(container_path='data', mode='RW'))
        self.accept(lambda offer: [dict(type='RESERVE', reserve=dict(resources=[scalar('disk', 100, **reserved)])),
                                   dict(type='CREATE', create=dict(volumes=[scalar('disk', 60, disk=disk, **reserved)]))],
                    lambda offer: any(resource.name == 'disk' for resource in offer.resources))

    def move_to(self, master):
        self.driver.stop(True)
        successor = Framework(master, id=self.id)
        successor.agents = self.agents
        return successor
