/**
 * Which peers are rejected because of their format levels (rules B3, B4 in docs/protocol.md). In a rejection,
 * `sentence` is the error message. Cited invariants are in test/sim/invariants.ts.
 */
import { expect, test } from 'vitest';
import type { Hello } from '../../../src/replication/transport/transport.ts';
import { checkPeerFormats } from '../../../src/replication/upgrade/peer-formats.ts';
import { makeHello } from '../transport/samples.ts';

const createCurrentHello = (formatLevel: number | null): Hello =>
  makeHello('n1', { formatLevel, formats: { oldest: 1, newest: 17 }, version: '2.0.0' });
const createPreviousHello = (fields: Partial<Hello> = {}): Hello =>
  makeHello('n2', { formatLevel: 16, formats: { oldest: 1, newest: 16 }, version: '1.2.0', ...fields });

test('both sides reject a node that cannot read the level, and name the required version (invariant U5)', () => {
  const rejection = {
    code: 'format-level',
    sentence: expect.stringMatching(/level 17.*start n2 with Quorate 2\.0\.0/),
  };
  expect(checkPeerFormats(createCurrentHello(17), createPreviousHello())).toEqual(rejection);
  expect(checkPeerFormats(createPreviousHello(), createCurrentHello(17))).toEqual(rejection);
});

test('the rejection of a node with --max-format-level names the flag', () => {
  const limited = createPreviousHello({ version: '2.0.0', maxFormatLevel: 16, formatLevel: null });
  expect(checkPeerFormats(createCurrentHello(17), limited)?.sentence).toMatch(
    /--max-format-level 16.*start n2 without the flag/,
  );
});

test('a node that no longer reads the level is told to upgrade in steps', () => {
  const future = createPreviousHello({ formatLevel: null, formats: { oldest: 18, newest: 19 } });
  expect(checkPeerFormats(createCurrentHello(17), future)?.sentence).toContain('intermediate version');
});

test('accepts mixed versions at level 16, empty nodes, and nodes with old data', () => {
  expect(checkPeerFormats(createCurrentHello(16), createPreviousHello())).toBeNull();
  expect(checkPeerFormats(createCurrentHello(null), createPreviousHello({ formatLevel: null }))).toBeNull();
  expect(checkPeerFormats(createCurrentHello(3), createPreviousHello({ formatLevel: 3 }))).toBeNull();
});
