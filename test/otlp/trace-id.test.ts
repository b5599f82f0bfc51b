/** Trace IDs in the notations of other tools. */
import { expect, test } from 'vitest';
import { extractTraceId } from '../../src/otlp/trace-id.ts';

const id = '4bf92f3577b34da6a3ce929d0e0e4736';
const paddedShortId = '0000000000000000a3ce929d0e0e4736';

test.each([
  ['accepts the OTLP notation', id, id],
  ['accepts upper case', id.toUpperCase(), id],
  ['accepts a UUID', '4bf92f35-77b3-4da6-a3ce-929d0e0e4736', id],
  ['accepts a 0x prefix', '0x4BF92F3577B34DA6A3CE929D0E0E4736', id],
  ['accepts surrounding whitespace', ` ${id}\n`, id],
  ['accepts a traceparent header', `00-${id}-00f067aa0ba902b7-01`, id],
  ['pads a 64-bit ID', 'a3ce929d0e0e4736', paddedShortId],
  ['pads an ID without leading zeros', '7', '00000000000000000000000000000007'],
  ['rejects an empty string', '', null],
  ['rejects an ID of all zeros', '0'.repeat(32), null],
  ['rejects 0x without digits', '0x', null],
  ['rejects 33 digits', `${id}0`, null],
  ['rejects non-hex letters', 'xyz', null],
  ['rejects misplaced dashes', '4bf9-2f3577b34da6a3ce929d0e0e4736', null],
  ['rejects a traceparent header without flags', `00-${id}-00f067aa0ba902b7`, null],
  ['rejects two IDs', `${id} ${id}`, null],
])('%s', (_, text, expected) => {
  expect(extractTraceId(text)).toBe(expected);
});
