// Colors and other styles of terminals. Source: ECMA-48, and xterm for the colors.

/** The 16 named colors, readable on the background of logs and terminals. */
const NAMED =
  '#8b919c #ff8080 #6fd68f #ebc75f #7fb2ff #dc9bf2 #5fd0dc #dfe2e7 #9aa1ad #ffa3a3 #98e8b0 #f7de8f #a8cbff #ebbffa #94e6ee #ffffff'.split(
    ' ',
  );
/** The same colors as backgrounds. */
const BACKGROUNDS = '#14161a #a12a2a #1c6b38 #75590a #24509e #73349a #136670 #5a606b'.split(' ');

/** Matches control sequences with their parameters and final letter, strings such as titles, and short sequences. */
export const SEQUENCE = /\x1b(?:\[([0-?]*)[ -/]*([@-~])|[\]P^_][^\x07\x1b]*(?:\x07|\x1b\\)|([ -/]+[0-~]|[0-OQ-Z\\`-~]))/g;

const FLAGS = { 1: 'bold', 2: 'faint', 3: 'italic', 4: 'underline', 7: 'inverse' };

function paletteColor(index, layer) {
  if (index < 16) return layer === 'color' ? NAMED[index] : BACKGROUNDS[index % 8];
  if (index >= 232) return `rgb(${Array(3).fill(8 + 10 * (index - 232))})`;
  return `rgb(${[36, 6, 1].map((step) => Math.floor((index - 16) / step) % 6).map((level) => level && 55 + 40 * level)})`;
}

/** Returns the style after the parameters of a sequence that ends with 'm'. */
export function restyle(before, parameters) {
  let style = { ...before };
  const codes = parameters.replace('2::', '2:').split(/[;:]/).map(Number);
  while (codes.length) {
    const code = codes.shift();
    const [tens, digit] = [Math.floor(code / 10), code % 10];
    const layer = { 3: 'color', 9: 'color', 4: 'background', 10: 'background' }[tens];
    if (code === 0) style = {};
    else if (code === 22) style.bold = style.faint = false;
    else if ((tens === 0 || tens === 2) && FLAGS[digit]) style[FLAGS[digit]] = tens === 0;
    else if (layer && digit === 8)
      style[layer] = codes.shift() === 5 ? paletteColor(codes.shift(), layer) : `rgb(${codes.splice(0, 3)})`;
    else if (layer) style[layer] = digit === 9 ? undefined : paletteColor(digit + (tens > 4 ? 8 : 0), layer);
  }
  return style;
}

/** Returns the CSS properties of a style. */
export function css({ color, background, bold, faint, italic, underline, inverse }) {
  const properties = {
    color: inverse ? (background ?? BACKGROUNDS[0]) : (color ?? (faint && NAMED[8])),
    background: inverse ? (color ?? NAMED[7]) : background,
    'font-weight': bold && 'bold',
    'font-style': italic && 'italic',
    'text-decoration': underline && 'underline',
  };
  return Object.fromEntries(Object.entries(properties).filter(([, value]) => value));
}

/** Splits a line of a log into runs [text, style]. Returns them with the plain text, and the style for the next line. */
export function parseLine(line, style) {
  const runs = [];
  let overwrites = false;
  // Progress bars return to the start of their line, and only their last state is of interest.
  const add = (text) =>
    text.split('\r').forEach((part, index) => {
      overwrites ||= index > 0;
      if (!part) return;
      if (overwrites) runs.length = 0;
      overwrites = false;
      runs.push([part, style]);
    });
  let position = 0;
  for (const match of line.matchAll(SEQUENCE)) {
    add(line.slice(position, match.index));
    if (match[2] === 'm') style = restyle(style, match[1]);
    position = match.index + match[0].length;
  }
  add(line.slice(position));
  return { runs, text: runs.map(([text]) => text).join(''), style };
}
