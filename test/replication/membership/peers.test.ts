/** What a node infers about time from the reports of its peers. */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { asBootId, asIndex, asReplicaId } from '../../../src/raft/types.ts';
import { PeerRegistry } from '../../../src/replication/membership/peers.ts';
import { makeHello, n1, makeReport } from '../transport/samples.ts';

const boot = asBootId('boot-of-n1');

function createRegistry(monotonicMs: () => number): PeerRegistry {
  const clock = { nowMs: () => 0, monotonicMs, after: () => () => undefined };
  return new PeerRegistry({ node: n1, boot, clock, logger: silentLogger, addresses: { preferredByNode: new Map() } });
}

test("keeps a peer's clock reading and its arrival time across reconnects, but not across incarnations", () => {
  let monotonicMs = 100;
  const peers = createRegistry(() => monotonicMs);
  const hello = makeHello('n2');
  peers.onConnect(hello);
  expect(peers.getClockReading(hello.replica)).toBeNull();
  peers.recordReport(hello, makeReport({ clockMs: 5_000 }), asIndex(0));
  const reading = { wallMs: 5_000, monotonicMs: 100 };
  expect(peers.getClockReading(hello.replica)).toMatchObject(reading);
  peers.onDisconnect(hello.node);
  peers.onConnect(hello);
  expect(peers.getClockReading(hello.replica)).toMatchObject(reading);
  expect(peers.getClockReading(asReplicaId('n2#zz'))).toBeNull();
  const newIncarnation = makeHello('n2', { replica: asReplicaId('n2#zz') });
  monotonicMs = 900;
  peers.recordReport(newIncarnation, makeReport({ clockMs: 7_000 }), asIndex(0));
  expect(peers.getClockReading(hello.replica)).toBeNull();
  expect(peers.getClockReading(newIncarnation.replica)).toMatchObject({ wallMs: 7_000, monotonicMs: 900 });
});

const ownTimestamp = { boot, monotonicMs: 40 };
const timestamp = { boot: asBootId('boot-of-n2'), monotonicMs: 9_000 };

test.each([
  ['echoes a timestamp', { timestamp, echo: ownTimestamp }, 40],
  ['echoes nothing yet', { timestamp }, -Infinity],
  ['echoes an earlier boot', { timestamp, echo: { ...ownTimestamp, boot: asBootId('earlier') } }, -Infinity],
  ['comes from a release without timestamps', {}, 100],
])('bounds the creation time of a report that %s', (_, fields, expectedMs) => {
  let monotonicMs = 100;
  const peers = createRegistry(() => monotonicMs);
  const hello = makeHello('n2');
  peers.onConnect(hello);
  peers.recordReport(hello, makeReport(), asIndex(0));
  monotonicMs = 350;
  peers.recordReport(hello, makeReport(fields), asIndex(0));
  expect(peers.get(hello.node)?.reportCreatedAfterMs).toBe(expectedMs);
});
