// Offers that frameworks have not answered yet.

import { agentLink, frameworkLink, heading, link, time } from '../parts/basics.js';
import { amountColumns, column, list, twoLines } from '../parts/list.js';

export function offerList(page, filter) {
  return list(page, {
    label: 'Offers',
    query: { view: 'offers', ...filter },
    sort: 'made_at',
    none: 'No offer is outstanding. Most frameworks answer within milliseconds.',
    columns: [
      column('Framework', 'framework', (offer) =>
        twoLines(frameworkLink(offer), offer.state === 'held' ? 'Held for a gang' : offer.id),
      ),
      column('Agent', 'host', agentLink),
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
