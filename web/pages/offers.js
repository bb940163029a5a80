// Offers that frameworks have not answered yet, and the page of an offer.

import { now } from '../lib/api.js';
import { duration } from '../lib/format.js';
import {
  agentLink,
  amountFacts,
  badge,
  card,
  code,
  columns,
  eventCard,
  facts,
  frameworkLink,
  heading,
  link,
  live,
  load,
  notice,
  time,
  tone,
} from '../parts/basics.js';
import { amountColumns, column, list, twoLines } from '../parts/list.js';
import { whyCard } from '../parts/why.js';

const STATES = {
  sent: 'The framework has not answered yet. Until it does, no other framework can use these resources.',
  held: 'The master holds these resources for a gang, until all of its tasks fit.',
  ended: 'This offer is not outstanding. The master does not retain accepted, declined or rescinded offers.',
};

export function offerList(page, filter) {
  return list(page, {
    label: 'Offers',
    query: { view: 'offers', ...filter },
    sort: 'made_at',
    none: 'No offer is outstanding. Most frameworks answer within milliseconds.',
    columns: [
      column('Offer', null, ({ id }) => link(['offers', id], id.split('-').at(-1))),
      column('Framework', 'framework', (offer) => twoLines(frameworkLink(offer), offer.state === 'held' && 'Held for a gang')),
      column('Host', 'host', agentLink),
      column('Role', 'role', ({ role }) => link(['roles', role], role), 'extra'),
      ...amountColumns('cpus', 'mem', 'disk', 'gpus'),
      column('Since', 'made_at', ({ made_at }) => time(made_at), 'numeric minor'),
    ],
  });
}

export const index = (page) => [
  heading('Offers', { text: 'No other framework can use these resources until the offer is answered.' }),
  offerList(page),
];

function details(offer, isOutstanding) {
  return facts({
    ID: code(offer.id),
    Role: link(['roles', offer.role], offer.role),
    ...amountFacts(offer.amounts),
    Created: time(offer.made_at),
    Age: isOutstanding && duration(Math.max(0, now() - offer.made_at)),
  });
}

export async function detail(page, id) {
  // The search also finds the IDs that start with this one, but those offers are newer.
  const query = { view: 'offers', search: id, sort: 'made_at', limit: 200 };
  const find = ({ rows }) => rows.find((offer) => offer.id === id);
  const offer = find(await load(page, query));
  if (!offer) return [heading('Offer', { text: id }), notice('plain', STATES.ended, ' ', link(['offers'], 'Show all offers'))];
  const title = (result) => {
    const state = find(result)?.state ?? 'ended';
    return [
      heading('Offer', { state: badge(state), text: ['Resources of ', agentLink(offer), ' for ', frameworkLink(offer)] }),
      notice(tone(state), STATES[state]),
    ];
  };
  const own = live(page, [query], (result) => details(offer, Boolean(find(result))));
  return [
    live(page, [query], title),
    columns(card('Details', own), eventCard(page, 'Timeline of the framework', { framework: offer.framework_id })),
    whyCard(page, offer.framework_id),
  ];
}
