/**
 * The format level is the cluster-wide version of the entry and message formats. Tests which level a message requires,
 * and which peers are rejected because of it (rules B3, B4 in docs/protocol.md). In a rejection, `sentence` is the
 * error message.
 *
 * Cited invariants are in test/sim/invariants.ts.
 */
import { describe, expect, test } from 'vitest';
import { encodeFormatLevel } from '../../../src/raft/format-level.ts';
import { checkFormatLevel, checkPeerCompatibility } from '../../../src/replication/transport/handshake.ts';
import { getMessageFormatLevel } from '../../../src/replication/transport/message-level.ts';
import { chainPayloads, makeHello } from './samples.ts';

test('an entry that raises the format level requires the new level', () => {
  const [upgrade] = chainPayloads([encodeFormatLevel(3)], undefined, 'format-level');
  const [block] = chainPayloads([Uint8Array.of(3)]);
  expect([upgrade, block].map((entry) => entry && getMessageFormatLevel({ kind: 'fetched', entry }))).toEqual([3, 1]);
});

describe('format level compatibility', () => {
  type Levels = [formatLevel: number | null, oldest: number, newest: number, version: string];
  const helloFactory =
    (node: string) =>
    (...[formatLevel, oldest, newest, version]: Levels): ReturnType<typeof makeHello> =>
      makeHello(node, { formatLevel, formats: { oldest, newest }, version });
  const [n1Hello, n2Hello] = [helloFactory('n1'), helloFactory('n2')];

  test('both sides reject an incompatible node with a message that names the required version (invariant U5)', () => {
    const [member, old] = [n1Hello(2, 1, 2, '0.3.0'), n2Hello(1, 1, 1, '0.2.0')];
    const message =
      'n2 runs Quorate 0.2.0, but the cluster is at format level 2 according to n1: start n2 with Quorate 0.3.0 or newer';
    expect(checkPeerCompatibility(member, old, null)).toEqual({ code: 'format-level', sentence: message });
    expect(checkPeerCompatibility(old, member, null)).toEqual({ code: 'format-level', sentence: message });
    // The message names the first release that supports the level, if it is known.
    expect(checkFormatLevel(n1Hello(1, 1, 2, '0.3.0'), n2Hello(null, 0, 0, '0.0.1'))?.sentence).toBe(
      'n2 runs Quorate 0.0.1, but the cluster is at format level 1 according to n1: start n2 with Quorate 0.2.0 or newer',
    );
    expect(checkPeerCompatibility(n1Hello(1, 1, 2, '0.3.0'), n2Hello(null, 2, 3, '0.4.0'), null)?.sentence).toBe(
      'n2 runs Quorate 0.4.0, but the cluster is at format level 1 according to n1: upgrade the cluster to an intermediate version first (see docs/upgrade.md)',
    );
  });

  test('always rejects 0.2.0-dev, whose level numbers have different meanings', () => {
    expect(checkPeerCompatibility(n1Hello(2, 1, 2, '0.3.0'), n2Hello(2, 1, 2, '0.2.0-dev'), null)).toEqual({
      code: 'protocol',
      sentence:
        'n2 runs Quorate 0.2.0-dev, which is incompatible with Quorate 0.3.0: stop all nodes, then restart them all on Quorate 0.3.0',
    });
  });

  test('accepts mixed versions at level 1, empty nodes, and a node that has yet to learn of a supported level', () => {
    expect(checkPeerCompatibility(n1Hello(1, 1, 2, '0.3.0'), n2Hello(1, 1, 1, '0.2.0'), null)).toBeNull();
    expect(checkPeerCompatibility(n1Hello(null, 1, 2, '0.3.0'), n2Hello(null, 1, 1, '0.2.0'), null)).toBeNull();
    expect(checkPeerCompatibility(n1Hello(2, 1, 2, '0.3.0'), n2Hello(1, 1, 2, '0.3.0'), null)).toBeNull();
  });
});
