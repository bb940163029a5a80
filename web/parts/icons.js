// Icons as strokes on a grid of 20 by 20.

import { h } from '../lib/dom.js';

const CIRCLE = 'M10 3a7 7 0 1 0 0 14a7 7 0 0 0 0-14';

const PATHS = {
  overview: 'M3 3h6v8H3zM12 3h5v4h-5zM12 10h5v7h-5zM3 14h6v3H3z',
  jobs: 'M10 3l7 4-7 4-7-4zM3 10.5l7 4 7-4M3 14l7 4 7-4',
  applications: 'M3 3h6v6H3zM11 3h6v6h-6zM3 11h6v6H3zM11 11h6v6h-6z',
  help: 'M10 5C8 3.5 5 3.5 2 4v12c3-.5 6-.5 8 1c2-1.5 5-1.5 8-1V4c-3-.5-6-.5-8 1v12',
  queue: 'M3 5h.1M3 10h.1M3 15h.1M7 5h10M7 10h7M7 15h4',
  tasks: 'M10 2l7 4v8l-7 4-7-4V6zM3 6l7 4 7-4M10 10v8',
  frameworks: 'M3 3h14v14H3zM3 8h14M8 8v9',
  agents: 'M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1',
  roles: 'M8 3h4v4H8zM3 13h4v4H3zM13 13h4v4h-4zM10 7v3M5 13v-3h10v3',
  offers: 'M3 3h7l8 8-7 7-8-8zM7 7h.1',
  maintenance: 'M3 5h14v12H3zM3 9h14M7 3v3M13 3v3',
  masters: 'M4 16L2 6l5 3 3-5 3 5 5-3-2 10z',
  events: 'M2 10h4l2-6 4 12 2-6h4',
  audit: 'M10 2l7 3c0 6-2 11-7 13C5 16 3 11 3 5zM7 10l2 2 4-4',
  editor: 'M10 4v12M4 10h12',
  usage: 'M3 3v14h14M7 13v-3M11 13V5M15 13V8',
  teams: 'M8 3a3 3 0 1 0 0 6a3 3 0 0 0 0-6M2 17c0-7 12-7 12 0M14 4a2.6 2.6 0 0 1 0 5M16 12.5c1.3 1 2 2.5 2 4.5',
  secrets: 'M4 9h12v8H4zM7 9V6a3 3 0 0 1 6 0v3M10 12v2',
  volumes: 'M4 5c0-3 12-3 12 0s-12 3-12 0v10c0 3 12 3 12 0V5M4 10c0 3 12 3 12 0',
  search: 'M9 3a6 6 0 1 0 0 12A6 6 0 0 0 9 3M13.5 13.5L17 17',
  menu: 'M3 5h14M3 10h14M3 15h14',
  theme: 'M17 12A7.3 7.3 0 1 1 8 3a6.5 6.5 0 0 0 9 9',
  alert: `${CIRCLE}M10 6.5v4M10 13.5h.01`,
  folder: 'M2 4h6l2 2h8v10H2z',
  file: 'M4 2h8l4 4v12H4zM12 2v4h4',
};

export const icon = (name) => h('svg.icon', { viewBox: '0 0 20 20', 'aria-hidden': 'true' }, h('path', { d: PATHS[name] }));
