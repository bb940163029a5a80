// The screen of a terminal: the part of xterm that shells, editors and monitors use. Source: ECMA-48 and the VT100 manual.

import { SEQUENCE, restyle } from './ansi.js';

const MAX_SEQUENCE_LENGTH = 4096;
const MAX_SCROLLED_LINES = 2000;
const NEXT_SEQUENCE = new RegExp(SEQUENCE.source, 'y');
const INCOMPLETE_SEQUENCE = /^\x1b(\[[ -?]*|[\]P^_][^\x07\x1b]*\x1b?|[ -/]*)$/;
const WIDE = /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\uff01-\uff60\p{Emoji_Presentation}]/u;
const LINE_DRAWING = { j: '┘', k: '┐', l: '┌', m: '└', n: '┼', q: '─', t: '├', u: '┤', v: '┴', w: '┬', x: '│' };
const BLANK = [' ', {}];

export const MODES = { cursorKeys: 1, wrap: 7, cursor: 25, bracketedPaste: 2004 };

const clamp = (value, low, high) => Math.max(low, Math.min(high, value));

export class Screen {
  /** Lines that have left the top. The reader removes them. */
  scrolled = [];
  pending = '';

  /** `reply` sends the answers to questions of the program. */
  constructor(rows, columns, reply) {
    Object.assign(this, { rows, columns, reply });
    this.reset();
  }

  reset() {
    Object.assign(this, {
      x: 0,
      y: 0,
      style: {},
      top: 0,
      bottom: this.rows - 1,
      saved: null,
      mainLines: null,
      drawsLines: false,
    });
    this.modes = new Set([MODES.wrap, MODES.cursor]);
    /** Rows of cells [character, style]. */
    this.lines = this.blankLines(this.rows);
  }

  blanks(count) {
    return Array(count).fill(this.style.background ? [' ', { background: this.style.background }] : BLANK);
  }

  blankLines(count) {
    return Array.from({ length: count }, () => this.blanks(this.columns));
  }

  resize(rows, columns) {
    this.scrolled.push(...this.lines.splice(0, Math.max(0, this.y + 1 - rows)));
    const fit = (lines) =>
      Array.from({ length: rows }, (_, y) => Array.from({ length: columns }, (_, x) => lines[y]?.[x] ?? BLANK));
    Object.assign(this, {
      rows,
      columns,
      top: 0,
      bottom: rows - 1,
      lines: fit(this.lines),
      mainLines: this.mainLines && fit(this.mainLines),
    });
    this.move(this.x, this.y);
  }

  write(output) {
    const text = this.pending + output;
    this.pending = '';
    for (let position = 0; position < text.length;) {
      const character = String.fromCodePoint(text.codePointAt(position));
      NEXT_SEQUENCE.lastIndex = position;
      const match = character === '\x1b' ? NEXT_SEQUENCE.exec(text) : null;
      if (match?.[2]) this.controlSequence(match[1], match[2]);
      else if (match) this.escape(match[3]);
      else if (character >= ' ') this.print(character);
      else if (character !== '\x1b') this.control(character);
      else if (text.length - position < MAX_SEQUENCE_LENGTH && INCOMPLETE_SEQUENCE.test(text.slice(position))) {
        this.pending = text.slice(position);
        break;
      }
      position += (match?.[0] ?? character).length;
    }
    this.scrolled = this.scrolled.slice(-MAX_SCROLLED_LINES);
  }

  print(character) {
    if (this.x > 0 && /\p{Mark}/u.test(character)) {
      const [base, style] = this.lines[this.y][this.x - 1];
      this.lines[this.y][this.x - 1] = [(base + character).slice(0, 8), style];
      return;
    }
    const cells = WIDE.test(character) ? [character, ''] : [(this.drawsLines && LINE_DRAWING[character]) || character];
    if (this.x + cells.length > this.columns) {
      if (this.modes.has(MODES.wrap)) this.escape('E');
      else this.x = this.columns - cells.length;
    }
    if (this.inserts) this.edit(0, cells.length);
    for (const cell of cells) this.lines[this.y][this.x++] = [cell, this.style];
    this.last = character;
  }

  move(x, y) {
    this.x = clamp(x, 0, this.columns - 1);
    this.y = clamp(y, 0, this.rows - 1);
  }

  /** Moves the lines from `top` to the end of the scrolling region up, or down if `count` is negative. */
  scroll(top, count) {
    if (top < this.top) return;
    const length = clamp(this.bottom + 1 - top, 0, Math.abs(count));
    const [from, to] = count > 0 ? [top, this.bottom + 1 - length] : [this.bottom + 1 - length, top];
    this.lines.splice(from, length);
    this.lines.splice(to, 0, ...this.blankLines(length));
  }

  /** Removes cells at the cursor, and inserts blank ones. */
  edit(removed, inserted) {
    const line = this.lines[this.y];
    line.splice(this.x, removed, ...this.blanks(inserted));
    this.lines[this.y] = line.concat(this.blanks(removed)).slice(0, this.columns);
  }

  /** Erases the line or screen after the cursor (0), before it (1), or all of it (2). */
  erase(part, wholeScreen) {
    if (part > 2) return;
    this.lines[this.y].fill(this.blanks(1)[0], part === 0 ? this.x : 0, part === 1 ? this.x + 1 : this.columns);
    const isErased = (y) => (y > this.y && part !== 1) || (y < this.y && part !== 0);
    if (wholeScreen) this.lines = this.lines.map((line, y) => (isErased(y) ? this.blanks(this.columns) : line));
  }

  control(character) {
    if (character === '\r') this.x = 0;
    else if (character === '\b') this.move(Math.min(this.x, this.columns - 1) - 1, this.y);
    else if (character === '\t') this.move(this.x - (this.x % 8) + 8, this.y);
    else if ('\n\v\f'.includes(character)) this.lineFeed();
  }

  lineFeed() {
    if (this.y !== this.bottom) return this.move(this.x, this.y + 1);
    if (this.top === 0 && !this.mainLines) this.scrolled.push(this.lines[0]);
    this.scroll(this.top, 1);
  }

  escape(name) {
    // prettier-ignore
    switch (name) {
      case '7': this.saved = [this.x, this.y]; break;
      case '8': this.move(...(this.saved ?? [0, 0])); break;
      case 'D': this.lineFeed(); break;
      case 'E': this.x = 0; this.lineFeed(); break;
      case 'M': if (this.y === this.top) this.scroll(this.top, -1); else this.move(this.x, this.y - 1); break;
      case 'c': this.reset(); break;
      case '(0': case '(B': this.drawsLines = name === '(0'; break;
    }
  }

  setMode(mode, isOn) {
    if (Object.values(MODES).includes(mode)) this.modes[isOn ? 'add' : 'delete'](mode);
    // Programs that fill the screen use a second one, so that the output of the shell returns afterwards.
    if (![47, 1047, 1049].includes(mode) || isOn === Boolean(this.mainLines)) return;
    [this.lines, this.mainLines] = isOn ? [this.blankLines(this.rows), this.lines] : [this.mainLines, null];
    if (isOn) this.mainCursor = [this.x, this.y];
    else this.move(...this.mainCursor);
  }

  controlSequence(parameters, name) {
    const numbers = parameters
      .replace('?', '')
      .split(';')
      .map((text) => Number(text) || 0);
    if (parameters.startsWith('?') && 'hl'.includes(name)) numbers.forEach((mode) => this.setMode(mode, name === 'h'));
    if (/^[<=>?]/.test(parameters)) return;
    const [{ x, y }, count] = [this, clamp(numbers[0], 1, 1000)];
    // prettier-ignore
    switch (name) {
      case 'A': this.move(x, y - count); break;
      case 'B': this.move(x, y + count); break;
      case 'C': this.move(x + count, y); break;
      case 'D': this.move(x - count, y); break;
      case 'E': this.move(0, y + count); break;
      case 'F': this.move(0, y - count); break;
      case 'G': this.move(count - 1, y); break;
      case 'd': this.move(x, count - 1); break;
      case 'H': case 'f': this.move((numbers[1] || 1) - 1, count - 1); break;
      case 'J': case 'K': this.erase(numbers[0], name === 'J'); break;
      case 'L': this.scroll(y, -count); break;
      case 'M': this.scroll(y, count); break;
      case 'S': this.scroll(this.top, count); break;
      case 'T': this.scroll(this.top, -count); break;
      case '@': this.edit(0, count); break;
      case 'P': this.edit(count, 0); break;
      case 'X': this.edit(count, count); break;
      case 'b': for (let left = count; left > 0; left--) this.print(this.last ?? ' '); break;
      case 'c': this.reply('\x1b[?1;2c'); break;
      case 'h': case 'l': if (count === 4) this.inserts = name === 'h'; break;
      case 'm': this.style = restyle(this.style, parameters); break;
      case 'n': if (count === 6) this.reply(`\x1b[${y + 1};${Math.min(x + 1, this.columns)}R`); break;
      case 's': this.escape('7'); break;
      case 'u': this.escape('8'); break;
      case 'r':
        this.bottom = clamp(numbers[1] || this.rows, 1, this.rows) - 1;
        this.top = Math.min(count - 1, this.bottom);
        this.move(0, 0);
    }
  }
}
