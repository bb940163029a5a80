"""Records how a cluster of either kind responds over the v1 HTTP APIs, and compares the records."""
import collections, getpass, httplib, json, os, time
from harness import daemons, meseta, mesos, wait_for

TIMEOUT = int(os.environ.get('TEST_TIMEOUT', 120))
CAPABILITIES = ['MULTI_ROLE', 'RESERVATION_REFINEMENT', 'SHARED_RESOURCES']


def compare(scripts, agents, intended):
    """Runs scripts on both kinds of cluster. `intended` maps each step that must differ to the result of Meseta."""
    records = []
    for kind in mesos, meseta:
        cluster = Cluster(kind, agents)
        for script in scripts:
            script(cluster)
        records.append(cluster.results)
        while daemons:
            daemons.pop().stop()
    theirs, ours = records
    assert theirs.keys() == ours.keys() and set(intended) <= set(ours)
    wrong = [step for step in ours if ours[step] != intended.get(step, theirs[step]) or step in intended and ours[step] == theirs[step]]
    assert not wrong, ''.join('\n%s\n  Mesos:  %s\n  Meseta: %s' % (step, json.dumps(theirs[step]), json.dumps(ours[step])) for step in wrong)


def call_of(kind, body):
    return dict({kind.lower(): body} if body else {}, type=kind)


def unordered(value):
    """Sorts all lists but stacks of reservations, and removes empty ones."""
    if isinstance(value, dict):
        return {key: inner if key == 'reservations' else unordered(inner) for key, inner in value.items() if inner != []}
    return sorted(map(unordered, value)) if isinstance(value, list) else value


def constraints(role, *groups):
    """Returns offer constraints. A group maps attributes to predicates."""
    each = lambda group: [dict(selector=dict(attribute_name=name), predicate=predicate) for name, predicate in group.items()]
    return dict(role_constraints={role: dict(groups=[dict(attribute_constraints=each(group)) for group in groups])})


class Cluster(object):
    def __init__(self, kind, agents):
        """Starts a master, and an agent for each name in `agents`, which maps names to resources and further attributes."""
        self.kind, self.results = kind, collections.OrderedDict()
        self.master = kind('master', allocation_interval='10ms')
        agents = dict(agents, clock=('cpus(clock):0.1;mem(clock):32;disk(clock):1;ports(clock):[1-1]',))
        for name, agent in sorted(agents.items()):
            flags = dict(resources=agent[0], attributes=';'.join(('name:' + name,) + agent[1:]))
            if kind is mesos:
                mesos('agent', registration_backoff_factor='10ms', **flags).follow(self.master)
            else:
                meseta('agent', master=self.master.address, hostname='127.0.0.1', **flags)
        wait_for('the agents', lambda: sum(agent['active'] for agent in self.master.state()['slaves']) == len(agents))
        self.names = {agent['id']: agent['attributes']['name'] for agent in self.master.state()['slaves']}
        self.ids = {name: dict(value=id) for id, name in self.names.items()}
        self.clock = Framework(self, ['clock'], offer_constraints=constraints('clock', dict(name=dict(text_equals=dict(value='clock')))))

    def record(self, step, result, detail=''):
        """Records the result of a step. The detail is only logged."""
        assert step not in self.results, step
        print('%s: %s: %s %s' % (self.kind.__name__, step, json.dumps(result), detail))
        self.results[step] = unordered(result)

    def request(self, method, path, body, headers={}):
        connection = httplib.HTTPConnection(self.master.address, timeout=TIMEOUT)
        headers = dict({'Content-Type': 'application/json', 'Accept': 'application/json'}, **headers)
        connection.request(method, path, body if isinstance(body, str) else json.dumps(body), headers)
        return connection.getresponse()

    def send(self, step, *request):
        response = self.request(*request)
        self.record(step, response.status, response.read())

    def call(self, step, kind, **body):
        self.send(step, 'POST', '/master/api/v1', call_of(kind, body))

    def get(self, kind):
        return json.load(self.request('POST', '/master/api/v1', dict(type=kind)))[kind.lower()]

    def await_allocation(self):
        """Waits for a whole allocation cycle, so that a missing offer is a result: one framework gets its own agent twice."""
        for _ in range(2):
            self.clock.read_pending()
            self.clock.decline()
            self.clock.call('REVIVE')
            self.clock.read_until(lambda: self.clock.offers)


class Framework(object):
    """A scheduler whose roles are suppressed except in `fetch_offers`. `outcome` is the result of its subscription."""

    def __init__(self, cluster, roles, capabilities=CAPABILITIES, offer_constraints={}, **info):
        self.cluster, self.id, self.outcome, self.detail = cluster, None, None, ''
        self.offers, self.inverse_offers, self.statuses, self.tasks = {}, {}, [], {}
        info.update(dict(roles=roles) if 'MULTI_ROLE' in capabilities else dict(role=roles[0]))
        info.update(user=getpass.getuser(), name='test', principal='ann', capabilities=[dict(type=name) for name in capabilities])
        body = dict(framework_info=info, suppressed_roles=roles, offer_constraints=offer_constraints)
        self.stream = cluster.request('POST', '/master/api/v1/scheduler', call_of('SUBSCRIBE', body))
        if self.stream.status != 200:
            self.outcome, self.detail = self.stream.status, self.stream.read()
        self.read_until(lambda: self.outcome)

    def call(self, kind, **body):
        headers = {'Mesos-Stream-Id': self.stream.getheader('Mesos-Stream-Id')}
        return self.cluster.request('POST', '/master/api/v1/scheduler', dict(call_of(kind, body), framework_id=self.id), headers).status

    def read_until(self, condition):
        deadline = time.time() + TIMEOUT
        while not condition():
            assert time.time() < deadline, 'timed out: an event'
            length = ''
            while not length.endswith('\n'):
                byte = self.stream.read(1)
                assert byte, 'the master closed the event stream'
                length += byte
            event = json.loads(self.stream.read(int(length)))
            self.handle(event['type'], event.get(event['type'].lower()))

    def handle(self, kind, body):
        if kind in ('SUBSCRIBED', 'ERROR'):
            self.outcome, self.id, self.detail = kind, body.get('framework_id'), body.get('message', '')
        elif kind == 'OFFERS':
            self.offers.update((offer['id']['value'], offer) for offer in body['offers'])
        elif kind == 'INVERSE_OFFERS':
            self.inverse_offers.update((offer['id']['value'], offer) for offer in body['inverse_offers'])
        elif kind == 'RESCIND':
            self.offers.pop(body['offer_id']['value'], None)
        elif kind == 'RESCIND_INVERSE_OFFER':
            self.inverse_offers.pop(body['inverse_offer_id']['value'], None)
        elif kind == 'UPDATE_OPERATION_STATUS':
            self.statuses.append(body['status'])
        elif kind == 'UPDATE':
            self.tasks[body['status']['task_id']['value']] = body['status']

    def read_pending(self):
        """Reads the events that the master has sent so far: the reply to a reconciliation follows them."""
        self.call('RECONCILE', tasks=[dict(task_id=dict(value='marker'))])
        self.read_until(lambda: self.tasks.pop('marker', None))

    def take_offer_ids(self):
        offers, self.offers = self.offers, {}
        return [offer['id'] for offer in offers.values()]

    def decline(self):
        if self.offers:
            self.call('DECLINE', offer_ids=self.take_offer_ids(), filters=dict(refuse_seconds=0))

    def fetch_offers(self):
        """Replaces the outstanding offers by all that the framework can get."""
        self.decline()
        self.call('REVIVE')
        self.cluster.await_allocation()
        self.call('SUPPRESS')
        self.read_pending()
        return self.offers.values()

    def accept(self, *operations):
        self.fetch_offers()
        return self.call('ACCEPT', offer_ids=self.take_offer_ids(), operations=operations, filters=dict(refuse_seconds=0))

    def await_status(self, id):
        matching = lambda: [status for status in self.statuses if status['operation_id']['value'] == id]
        self.read_until(matching)
        return matching()[0]

    def acknowledge(self, status):
        if 'uuid' in status:
            self.call('ACKNOWLEDGE_OPERATION_STATUS', agent_id=status['agent_id'], uuid=status['uuid']['value'], operation_id=status['operation_id'])
