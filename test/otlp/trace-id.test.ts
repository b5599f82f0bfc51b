/** Trace ids as other tools write them. */
import { expect, test } from 'vitest';
import { extractTraceId } from '../../src/otlp/trace-id.ts';

const id = '4bf92f3577b34da6a3ce929d0e0e4736';
const short = '0000000000000000a3ce929d0e0e4736';

test.each([
  ['as OTLP writes it', id, id],
  ['in upper case', id.toUpperCase(), id],
  ['a UUID', '4bf92f35-77b3-4da6-a3ce-929d0e0e4736', id],
  ['a hex number', '0x4BF92F3577B34DA6A3CE929D0E0E4736', id],
  ['with space around it', ` ${id}\n`, id],
  ['a traceparent', `00-${id}-00f067aa0ba902b7-01`, id],
  ['64 bits', 'a3ce929d0e0e4736', short],
  ['without the zeros before it', '7', '00000000000000000000000000000007'],
  ['nothing', '', null],
  ['zeros', '0'.repeat(32), null],
  ['0x alone', '0x', null],
  ['33 digits', `${id}0`, null],
  ['other letters', 'xyz', null],
  ['dashes elsewhere', '4bf9-2f3577b34da6a3ce929d0e0e4736', null],
  ['a traceparent without its flags', `00-${id}-00f067aa0ba902b7`, null],
  ['two ids', `${id} ${id}`, null],
])('%s', (_, text, expected) => {
  expect(extractTraceId(text)).toBe(expected);
});
