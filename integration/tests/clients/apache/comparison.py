"""Steps of the resource model that must have the same results in Apache Mesos 1.11 and in Meseta.

Offers, states, reasons and status codes are compared; the wording of errors is not. docs/mesos/differences.md lists each intended difference too.
"""
import collections, json, urllib
from harness import wait_for
from recorder import Framework, call_of, compare, constraints

PLAIN = 'cpus:4;mem:1024;disk:1024;ports:[31000-31009]'
RESERVED = PLAIN + ';cpus(eng):2;mem(eng):256'


def dynamic(role, **more):
    return dict(dict(type='DYNAMIC', role=role, principal='ann'), **more)


STATIC, ENG, WEB, OPS = dict(type='STATIC', role='eng'), dynamic('eng'), dynamic('eng/web'), dynamic('ops')


def resource(name, amount, *reservations, **more):
    return dict(name=name, type='SCALAR', scalar=dict(value=amount), reservations=reservations, **more)


def volume(id, size, reservations=[ENG], path='data', mode='RW', principal='ann', **more):
    disk = dict(persistence=dict(id=id, principal=principal), volume=dict(container_path=path, mode=mode))
    return resource('disk', size, *reservations, disk=disk, **more)


def amounts(**values):
    return {name: dict(value=value) for name, value in values.items()}


def contents(offers):
    return [{key: offer.get(key) for key in ('resources', 'allocation_info', 'attributes', 'unavailability')} for offer in offers]


def record_offers(cluster, step, roles, view=contents, **options):
    """Records the offers of a new framework, or how its subscription fails."""
    framework = Framework(cluster, roles, **options)
    cluster.record(step, view(framework.fetch_offers()) if framework.id else framework.outcome, framework.detail)
    if framework.id:
        framework.call('TEARDOWN')


def shares(cluster):
    counts = lambda offers: collections.Counter(offer['allocation_info']['role'] for offer in offers)
    weigh = lambda step, role, weight: cluster.call(step, 'UPDATE_WEIGHTS', weight_infos=[dict(role=role, weight=weight)])
    record_offers(cluster, 'one role', ['eng'])
    record_offers(cluster, 'no capabilities', ['*'], capabilities=[])
    record_offers(cluster, 'role tree', ['eng/a', 'eng/b', 'ops'], counts)
    record_offers(cluster, 'parent and child', ['eng', 'eng/a', 'ops'], counts)
    weigh('weight', 'ops', 3)
    record_offers(cluster, 'weighted roles', ['eng', 'ops'], counts)
    weigh('nested weight', 'eng/b', 3)
    record_offers(cluster, 'weighted children', ['eng/a', 'eng/b'], counts)
    record_offers(cluster, 'weight of a child among parents', ['eng/b', 'dev'], counts)
    for role, weight in ('ops', 0), ('ops', -1), ('a b', 1), ('', 1), ('*', 2):
        weigh('weight %s of %r' % (weight, role), role, weight)
    cluster.send('malformed weights', 'PUT', '/master/weights', '{')
    cluster.record('weights', cluster.get('GET_WEIGHTS'))
    for roles in [], ['a', 'a'], ['a//b'], ['a/..'], ['-a'], ['a/*'], ['/a']:
        record_offers(cluster, 'roles %s' % roles, roles, counts)


def selection(cluster):
    names = lambda offers: [cluster.names[offer['agent_id']['value']] for offer in offers]
    select = lambda step, *groups: record_offers(cluster, step, ['eng'], names, offer_constraints=constraints('eng', *groups))
    for predicate in [dict(exists={}), dict(not_exists={}), dict(text_equals=dict(value='r1')), dict(text_not_equals=dict(value='r1')), {},
                      dict(text_matches=dict(regex='r.')), dict(text_not_matches=dict(regex='r.')), dict(text_matches=dict(regex='('))]:
        select('rack %s' % predicate, dict(rack=predicate))
    named = lambda name: dict(text_equals=dict(value=name))
    select('either group', dict(name=named('a')), dict(name=named('d')))
    select('both constraints', dict(name=named('d'), rack=dict(exists={})))
    select('no group')
    select('empty group', {})
    record_offers(cluster, 'constraints of another role', ['eng'], names, offer_constraints=constraints('ops', dict(name=named('a'))))
    for minimums in [dict(cpus=4)], [dict(cpus=5)], [dict(cpus=5), dict(mem=1)], [dict(cpus=1, gpus=1)], [], [{}], [dict(cpus=-1)]:
        filters = dict(min_allocatable_resources=dict(quantities=[dict(quantities=amounts(**one)) for one in minimums]))
        record_offers(cluster, 'minimums %s' % minimums, ['eng'], names, offer_filters=dict(eng=filters))


def maintenance(cluster):
    machine = dict(hostname='127.0.0.1', ip='127.0.0.1')
    window = dict(machine_ids=[machine], unavailability=dict(start=dict(nanoseconds=4 * 10**18), duration=dict(nanoseconds=10**12)))
    schedule = lambda step, *windows: cluster.call(step, 'UPDATE_MAINTENANCE_SCHEDULE', schedule=dict(windows=windows))
    framework = Framework(cluster, ['eng'])
    schedule('machine in two windows', window, window)
    schedule('window without machines', dict(window, machine_ids=[]))
    schedule('machine without a name', dict(window, machine_ids=[{}]))
    cluster.call('start without a schedule', 'START_MAINTENANCE', machines=[machine])
    # Inverse offers need a task. This executor never subscribes, so the task stays staging.
    executor = dict(executor_id=dict(value='idle'), command=dict(value='exec sleep 60'))
    task = dict(name='idle', task_id=dict(value='idle'), agent_id=cluster.ids['a'], executor=executor, resources=[resource('cpus', 1), resource('mem', 64)])
    framework.accept(call_of('LAUNCH', dict(task_infos=[task])))
    framework.fetch_offers()
    schedule('schedule', window)
    framework.read_pending()
    cluster.record('offers that survive the schedule', len(framework.offers))
    cluster.record('offers with unavailability', contents(framework.fetch_offers()))
    for reply in 'DECLINE_INVERSE_OFFERS', 'ACCEPT_INVERSE_OFFERS':
        framework.read_until(lambda: framework.inverse_offers)
        _, offer = framework.inverse_offers.popitem()
        cluster.record('before ' + reply, dict(fields=list(set(offer) - {'url'}), unavailability=offer['unavailability']))
        cluster.record(reply, framework.call(reply, inverse_offer_ids=[offer['id']], filters=dict(refuse_seconds=0)))
    cluster.record('inverse offer has a URL', 'url' in offer)
    framework.read_until(lambda: framework.inverse_offers)
    cluster.call('stop before the start', 'STOP_MAINTENANCE', machines=[machine])
    cluster.record('stored schedule', cluster.get('GET_MAINTENANCE_SCHEDULE'))
    schedule('empty schedule')
    framework.read_pending()
    cluster.record('inverse offers without a schedule', len(framework.inverse_offers))
    framework.call('KILL', task_id=task['task_id'])
    framework.read_until(lambda: 'idle' in framework.tasks)


def changes(change, snapshot):
    """Changes the resources of an agent, as a framework in the role `eng` or as an operator."""
    labelled = dynamic('eng', labels=dict(labels=[dict(key='use', value='db')]))
    change('reserve', 'RESERVE', resources=[resource('cpus', 1, ENG), resource('disk', 500, ENG)])
    change('reserve with labels', 'RESERVE', resources=[resource('cpus', 0.5, labelled)])
    change('reserve too much', 'RESERVE', resources=[resource('cpus', 99, ENG)])
    change('reserve a negative amount', 'RESERVE', resources=[resource('cpus', -1, ENG)])
    change('reserve nothing', 'RESERVE', resources=[])
    change('reserve without a role', 'RESERVE', resources=[resource('cpus', 1)])
    change('reserve for *', 'RESERVE', resources=[resource('cpus', 1, dynamic('*'))])
    change('reserve statically', 'RESERVE', resources=[resource('cpus', 1, STATIC)])
    change('reserve revocable resources', 'RESERVE', resources=[resource('cpus', 1, ENG, revocable={})])
    change('reserve for another role', 'RESERVE', resources=[resource('mem', 64, OPS)])
    change('reserve for another principal', 'RESERVE', resources=[resource('mem', 64, dynamic('eng', principal='bob'))])
    change('refine to an unrelated role', 'RESERVE', resources=[resource('cpus', 1, ENG, OPS)])
    change('unreserve a static reservation', 'UNRESERVE', resources=[resource('cpus', 1, STATIC)])
    change('unreserve too much', 'UNRESERVE', resources=[resource('cpus', 1.5, ENG)])
    snapshot('reservations')
    change('create', 'CREATE', volumes=[volume('rows', 100)])
    change('create a shared volume', 'CREATE', volumes=[volume('common', 50, shared={})])
    change('create a duplicate', 'CREATE', volumes=[volume('rows', 10)])
    change('create too much', 'CREATE', volumes=[volume('large', 900)])
    change('create without a reservation', 'CREATE', volumes=[volume('free', 10, [])])
    change('create without persistence', 'CREATE', volumes=[resource('disk', 10, ENG)])
    change('create read-only', 'CREATE', volumes=[volume('fixed', 10, mode='RO')])
    change('create with a slash', 'CREATE', volumes=[volume('a/b', 10)])
    change('unreserve a volume', 'UNRESERVE', resources=[volume('rows', 100)])
    snapshot('volumes')
    change('grow', 'GROW_VOLUME', volume=volume('rows', 100), addition=resource('disk', 50, ENG))
    change('grow too much', 'GROW_VOLUME', volume=volume('rows', 150), addition=resource('disk', 900, ENG))
    change('grow by unreserved space', 'GROW_VOLUME', volume=volume('rows', 150), addition=resource('disk', 10))
    change('grow a shared volume', 'GROW_VOLUME', volume=volume('common', 50, shared={}), addition=resource('disk', 10, ENG))
    change('shrink', 'SHRINK_VOLUME', volume=volume('rows', 150), subtract=dict(value=30))
    change('shrink to nothing', 'SHRINK_VOLUME', volume=volume('rows', 120), subtract=dict(value=120))
    change('shrink by nothing', 'SHRINK_VOLUME', volume=volume('rows', 120), subtract=dict(value=0))
    change('shrink an unknown volume', 'SHRINK_VOLUME', volume=volume('other', 120), subtract=dict(value=1))
    snapshot('resized volumes')
    change('destroy an unknown volume', 'DESTROY', volumes=[volume('other', 120)])
    change('destroy a part', 'DESTROY', volumes=[volume('rows', 10)])
    change('destroy', 'DESTROY', volumes=[volume('rows', 120), volume('common', 50, shared={})])
    change('unreserve', 'UNRESERVE', resources=[resource('disk', 500, ENG), resource('cpus', 0.5, labelled)])
    snapshot('destroyed volumes')


def operations(cluster):
    owner = Framework(cluster, ['eng'])
    summary = lambda status: dict(state=status['state'], fields=[name for name in status if name != 'message'])

    def change(step, kind, role='eng', **body):
        # Mesos can withhold the space that SHRINK_VOLUME frees until the framework is removed.
        framework, id = Framework(cluster, [role]), step.replace(' ', '-')
        code = framework.accept(dict(call_of(kind, body), id=dict(value=id)))
        status = framework.await_status(id) if code == 202 else dict(state=code)
        cluster.record(step, status['state'], status.get('message', ''))
        framework.acknowledge(status)
        framework.call('TEARDOWN')

    def snapshot(step):
        for role in 'eng', 'eng/web', 'ops':
            record_offers(cluster, '%s for %s' % (step, role), [role])
        record_offers(cluster, step + ' without capabilities', ['eng/web'], capabilities=[])

    def reconcile(step, *operations):
        del owner.statuses[:]
        owner.call('RECONCILE_OPERATIONS', operations=operations)
        owner.read_pending()
        # The agent may repeat an unacknowledged status meanwhile.
        cluster.record(step, [summary(status) for status in owner.statuses if 'uuid' not in status])

    changes(change, snapshot)
    change('refine', 'RESERVE', 'eng/web', resources=[resource('cpus', 0.5, ENG, WEB)])
    change('refine a static reservation', 'RESERVE', 'eng/web', resources=[resource('cpus', 1, STATIC, WEB)])
    change('reserve two levels', 'RESERVE', 'eng/web', resources=[resource('disk', 1, ENG, WEB)])
    snapshot('refinements')
    change('remove a refinement', 'UNRESERVE', 'eng/web', resources=[resource('cpus', 1, STATIC, WEB)])

    id, reserve = dict(value='kept'), call_of('RESERVE', dict(resources=[resource('mem', 32, ENG)]))
    owner.accept(dict(reserve, id=id))
    status = owner.await_status('kept')
    cluster.record('feedback', summary(status))
    cluster.record('listed operations', [one['latest_status']['state'] for one in cluster.get('GET_OPERATIONS')['operations']])
    reconcile('reconcile all')
    reconcile('reconcile one', dict(operation_id=id))
    owner.acknowledge(status)
    reconcile('reconcile after the acknowledgement', dict(operation_id=id, agent_id=cluster.ids['a']))
    reconcile('reconcile on an unknown agent', dict(operation_id=id, agent_id=dict(value='unknown')))
    owner.call('ACCEPT', offer_ids=[dict(value='unknown')], operations=[dict(reserve, id=dict(value='late'))])
    cluster.record('operation on an unknown offer', summary(owner.await_status('late')))

    for name, wanted in ('large', resource('cpus', 99)), ('foreign', resource('cpus', 1, OPS)), ('volume', volume('none', 1)):
        task = dict(name=name, task_id=dict(value=name), agent_id=cluster.ids['a'], command=dict(value='true'), resources=[wanted])
        owner.accept(call_of('LAUNCH', dict(task_infos=[task])))
        owner.read_until(lambda: name in owner.tasks)
        cluster.record('task ' + name, [owner.tasks[name][key] for key in ('state', 'reason', 'source')])
    change('reserve with a source', 'RESERVE', source=[resource('disk', 1)], resources=[resource('disk', 1, ENG)])

    change('reserve space to shrink', 'RESERVE', resources=[resource('disk', 20, ENG)])
    change('create a volume to shrink', 'CREATE', volumes=[volume('last', 10)])
    owner.accept(dict(call_of('SHRINK_VOLUME', dict(volume=volume('last', 10), subtract=dict(value=4))), id=dict(value='last')))
    owner.await_status('last')
    cluster.record('disk space after shrinking', sum(one['scalar']['value'] for offer in owner.fetch_offers() for one in offer['resources'] if one['name'] == 'disk'))
    owner.call('TEARDOWN')


def operator_calls(cluster):
    calls = dict(RESERVE='RESERVE_RESOURCES', UNRESERVE='UNRESERVE_RESOURCES', CREATE='CREATE_VOLUMES', DESTROY='DESTROY_VOLUMES')
    agent, unknown = cluster.ids['a'], dict(value='unknown')

    def change(step, kind, **body):
        cluster.call(step, calls.get(kind, kind), agent_id=agent, **body)
        wait_for(step, lambda: not cluster.get('GET_OPERATIONS').get('operations'))

    def post(step, path, form):
        cluster.send(step, 'POST', '/master/' + path, urllib.urlencode(form), {'Content-Type': 'application/x-www-form-urlencoded'})

    def snapshot(step):
        cluster.record(step, [one['total_resources'] for one in cluster.get('GET_AGENTS')['agents'] if one['agent_info']['id'] == agent])

    changes(change, snapshot)
    framework = Framework(cluster, ['eng'])
    framework.fetch_offers()
    listed = [one for one in cluster.get('GET_FRAMEWORKS')['frameworks'] if one['framework_info']['id'] == framework.id]
    cluster.record('offered resources of the framework', listed[0]['offered_resources'])
    listed = [one for one in json.load(cluster.request('GET', '/master/slaves', ''))['slaves'] if one['id'] == agent['value']]
    cluster.record('resources in /slaves', {key: value for key, value in listed[0].items() if key.endswith('_full')})
    change('reserve offered resources', 'RESERVE', resources=[resource('disk', 100, ENG)])
    framework.read_pending()
    cluster.record('offers that survive the reservation', len(framework.offers))
    cluster.call('reserve on an unknown agent', 'RESERVE_RESOURCES', agent_id=unknown, resources=[resource('cpus', 1, ENG)])
    for kind in 'DEACTIVATE_AGENT', 'REACTIVATE_AGENT', 'DRAIN_AGENT', 'MARK_AGENT_GONE':
        cluster.call(kind + ' of an unknown agent', kind, agent_id=unknown)
    cluster.call('teardown of an unknown framework', 'TEARDOWN', framework_id=unknown)
    for kind in sorted(calls.values()) + ['GROW_VOLUME', 'SHRINK_VOLUME', 'UPDATE_QUOTA', 'SET_QUOTA', 'UPDATE_WEIGHTS', 'UNKNOWN', 'OTHER']:
        cluster.call(kind + ' without arguments', kind)
    space, volumes = dict(resources=json.dumps([resource('disk', 8, OPS)])), dict(volumes=json.dumps([volume('old', 8, [OPS])]))
    for path, form in ('reserve', space), ('create-volumes', volumes), ('destroy-volumes', volumes), ('unreserve', space):
        cluster.send('GET /' + path, 'GET', '/master/' + path, '')
        for fields in form, dict(slaveId=agent['value']), dict(form, slaveId=agent['value']):
            post('/%s with %s' % (path, sorted(fields)), path, fields)

    move = lambda step, source, target: change(step, 'RESERVE', source=[source], resources=[target])
    move('source of another size', resource('cpus', 1, ENG), resource('cpus', 2, OPS))
    move('source that is unreserved', resource('mem', 8), resource('mem', 8, OPS))
    move('source that is refined', resource('disk', 8, ENG), resource('disk', 8, ENG, WEB))
    move('source of another role', resource('cpus', 1, ENG), resource('cpus', 1, OPS))
    move('source that is missing', resource('cpus', 1, ENG), resource('cpus', 1, OPS))
    form = dict(slaveId=agent['value'], source=json.dumps([resource('mem', 8, OPS)]), resources=json.dumps([resource('mem', 8, ENG, WEB)]))
    post('/reserve with a source', 'reserve', form)
    change('create a volume to move', 'CREATE', volumes=[volume('moved', 10)])
    snapshot('reservations with a source')
    move('source that is static', resource('cpus', 1, STATIC), resource('cpus', 1, OPS))
    move('source that is a volume', volume('moved', 10), volume('moved', 10, [OPS]))


def quotas(cluster):
    def update(step, role, guarantees={}, limits={}, force=False):
        config = dict(role=role, guarantees=amounts(**guarantees), limits=amounts(**limits))
        cluster.call(step, 'UPDATE_QUOTA', force=force, quota_configs=[config])

    def attempt(step, role, *quota, **options):
        update(step, role, *quota, **options)
        update('reset after ' + step, role, force=True)

    def stored(role):
        return {name: [one for one in entries if one['role'] == role] for name, entries in cluster.get('GET_QUOTA')['status'].items()}

    def totals(offers):
        sums = collections.Counter()
        for one in (one for offer in offers for one in offer['resources'] if 'scalar' in one):
            sums[' '.join([one['name']] + [reservation['role'] for reservation in one.get('reservations', [])])] += one['scalar']['value']
        return sums

    framework = Framework(cluster, ['ops'])
    for step, role, quota in ('limit', 'ops', dict(limits=dict(cpus=1, mem=128))), ('guarantee', 'prod', dict(guarantees=dict(cpus=4, mem=512))):
        framework.fetch_offers()
        update(step, role, **quota)
        framework.read_pending()
        cluster.record('offers that survive the ' + step, len(framework.offers))
        framework.decline()
        cluster.record('stored ' + step, stored(role))
        for other in 'ops', 'ops/a', 'prod', 'eng':
            record_offers(cluster, 'offers for %s with the %s' % (other, step), [other], totals)
        update('remove the ' + step, role)
    update('limit above a reservation', 'eng', limits=dict(cpus=3))
    record_offers(cluster, 'reservations count for the limit', ['eng'], totals)
    update('limit below a reservation', 'eng', limits=dict(cpus=1))
    update('forced limit below a reservation', 'eng', limits=dict(cpus=1), force=True)
    record_offers(cluster, 'offers above the limit', ['eng'], totals)
    update('guarantee above a reservation', 'eng', dict(cpus=3))
    record_offers(cluster, 'reservations count for the guarantee', ['ops'], totals)
    attempt('guarantee above the limit', 'eng', dict(cpus=2), dict(cpus=1), force=True)
    attempt('guarantee above the capacity', 'ops', dict(cpus=99))
    attempt('forced guarantee above the capacity', 'ops', dict(cpus=99), force=True)
    attempt('guarantee that needs static reservations', 'ops', dict(cpus=5))
    attempt('guarantee of an unknown resource', 'ops', dict(licenses=1))
    attempt('negative limit', 'ops', limits=dict(cpus=-1))
    cluster.call('set for *', 'SET_QUOTA', quota_request=dict(role='*', guarantee=[resource('cpus', 1)]))
    attempt('quota of *', '*', limits=dict(cpus=1))
    attempt('quota of an invalid role', 'a b', limits=dict(cpus=1))
    request = lambda *guarantee: dict(role='old', guarantee=guarantee)
    for step, guarantee in ('nothing', []), ('a reservation', [resource('cpus', 1, ENG)]), ('too much', [resource('cpus', 99)]):
        cluster.call('set ' + step, 'SET_QUOTA', quota_request=request(*guarantee))
    cluster.send('set', 'POST', '/master/quota', request(resource('cpus', 1)))
    cluster.call('set again', 'SET_QUOTA', quota_request=request(resource('cpus', 1)))
    cluster.record('stored by set', stored('old'))
    cluster.record('stored after a reset', stored('prod'))
    cluster.send('remove', 'DELETE', '/master/quota/old', '')
    # REMOVE_QUOTA for a role without a quota would abort the master of Mesos.
    cluster.send('remove again', 'DELETE', '/master/quota/old', '')
    update('limit of a nested role', 'dev/a', limits=dict(cpus=1))
    update('guarantee of a nested role', 'dev/b', dict(cpus=1))


def compare_offers():
    agents = dict(a=(PLAIN, 'rack:r1'), b=(PLAIN, 'rack:r22'), c=(PLAIN, 'rack:7'), d=(PLAIN,))
    compare([shares, selection], agents, {
        # Every framework has a role; SUPPRESS stops its offers.
        'roles []': {'*': 4},
        # A misspelled role would disable the constraints in silence.
        'constraints of another role': 'ERROR',
    })


def compare_operations():
    compare([operations, maintenance], dict(a=(RESERVED,)), {
        # Mesos leaks the freed space.
        'disk space after shrinking': 1024,
        # The field is optional, and the framework has the URL from the offer that it has used.
        'inverse offer has a URL': False,
    })


def compare_operator_calls():
    compare([operator_calls], dict(a=(RESERVED,)), {
        # Only the agent's --resources defines static reservations.
        'source that is static': 400,
        # Agents cannot move the directory of a volume to another role.
        'source that is a volume': 400,
    })


def compare_quotas():
    compare([quotas], dict(a=(RESERVED,)), {
        # Quotas apply at each level of the role tree, and include the descendants.
        'limit of a nested role': 200,
        'guarantee of a nested role': 200,
        'offers for ops/a with the limit': dict(cpus=1, mem=128, disk=1024),
        # Quotas are for named roles, as reservations are.
        'set for *': 400,
        'quota of *': 400,
        'reset after quota of *': 400,
        # An empty quota is removed, so that the registry does not grow.
        'stored after a reset': {},
    })
