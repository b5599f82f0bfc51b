/** Who is refused for the format levels that it can read, and which messages need one (rules B3, B4). */
import { describe, expect, test } from 'vitest';
import { encodeFormatLevel } from '../../../src/raft/format-level.ts';
import { checkFormatLevel, checkPeerCompatibility } from '../../../src/replication/transport/handshake.ts';
import { getMessageFormatLevel } from '../../../src/replication/transport/message-level.ts';
import { chain, helloOf } from './samples.ts';

test('an entry that raises the level is for who reads the new one', () => {
  const [raise] = chain([encodeFormatLevel(3)], undefined, 'format-level');
  const [block] = chain([Uint8Array.of(3)]);
  expect([raise, block].map((entry) => entry && getMessageFormatLevel({ kind: 'fetched', entry }))).toEqual([3, 1]);
});

describe('a node that cannot read the format level of a cluster', () => {
  type Levels = [formatLevel: number | null, oldest: number, newest: number, version: string];
  const saying =
    (node: string) =>
    (...[formatLevel, oldest, newest, version]: Levels): ReturnType<typeof helloOf> =>
      helloOf(node, { formatLevel, formats: { oldest, newest }, version });
  const [at, other] = [saying('n1'), saying('n2')];

  test('is refused by a sentence that names the version it takes, whichever of the two says it (invariant U5)', () => {
    const [member, old] = [at(2, 1, 2, '0.3.0'), other(1, 1, 1, '0.2.0')];
    const message =
      'n2 runs Quorate 0.2.0, and the cluster of n1 is at format level 2: start n2 with Quorate 0.3.0 or newer';
    expect(checkPeerCompatibility(member, old, null)).toEqual({ code: 'format-level', sentence: message });
    expect(checkPeerCompatibility(old, member, null)).toEqual({ code: 'format-level', sentence: message });
    // The first release that reads the level, where that is known here.
    expect(checkFormatLevel(at(1, 1, 2, '0.3.0'), other(null, 0, 0, '0.0.1'))?.sentence).toBe(
      'n2 runs Quorate 0.0.1, and the cluster of n1 is at format level 1: start n2 with Quorate 0.2.0 or newer',
    );
    expect(checkPeerCompatibility(at(1, 1, 2, '0.3.0'), other(null, 2, 3, '0.4.0'), null)?.sentence).toBe(
      'n2 runs Quorate 0.4.0, and the cluster of n1 is at format level 1: upgrade the cluster to a version in between first (docs/upgrade.md)',
    );
  });

  test('0.2.0-dev is refused whatever it reads, as its levels have the same numbers and other meanings', () => {
    expect(checkPeerCompatibility(at(2, 1, 2, '0.3.0'), other(2, 1, 2, '0.2.0-dev'), null)).toEqual({
      code: 'protocol',
      sentence:
        'n2 runs Quorate 0.2.0-dev, which cannot be in one cluster with Quorate 0.3.0: stop all nodes, then start Quorate 0.3.0 on all of them',
    });
  });

  test('and whoever can is not: old and new at level 1, empty ones, levels that one has yet to hear of', () => {
    expect(checkPeerCompatibility(at(1, 1, 2, '0.3.0'), other(1, 1, 1, '0.2.0'), null)).toBeNull();
    expect(checkPeerCompatibility(at(null, 1, 2, '0.3.0'), other(null, 1, 1, '0.2.0'), null)).toBeNull();
    expect(checkPeerCompatibility(at(2, 1, 2, '0.3.0'), other(1, 1, 2, '0.3.0'), null)).toBeNull();
  });
});
