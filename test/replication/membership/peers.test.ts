/**
 * What a node infers about time from the periodic status reports of its peers. A report has the sender's wall clock,
 * and echoes the last timestamp that the sender received from this node, which bounds how long the report was in
 * transit.
 */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { asBootId, asIndex, asReplicaId } from '../../../src/raft/types.ts';
import { PeerRegistry, type PeerReport } from '../../../src/replication/membership/peers.ts';
import { makeHello, n1, makeReport } from '../transport/samples.ts';

const boot = asBootId('boot-of-n1');

function createRegistry(monotonicMs: () => number): PeerRegistry {
  const clock = { nowMs: () => 0, monotonicMs, after: () => () => undefined };
  const addresses = { preferredByNode: new Map() };
  return new PeerRegistry({ node: n1, boot, clock, logger: silentLogger, addresses, maxClockDelayMs: 1_000 });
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
])('computes the earliest possible creation time of a report that %s', (_, fields, expectedMs) => {
  let monotonicMs = 100;
  const peers = createRegistry(() => monotonicMs);
  const hello = makeHello('n2');
  peers.onConnect(hello);
  peers.recordReport(hello, makeReport(), asIndex(0));
  monotonicMs = 350;
  peers.recordReport(hello, makeReport(fields), asIndex(0));
  expect(peers.get(hello.node)?.reportCreatedAfterMs).toBe(expectedMs);
});

const echoing = (monotonicMs: number, echoedBoot = boot): Partial<PeerReport> => ({
  timestamp,
  echo: { boot: echoedBoot, monotonicMs },
});

// A delayed reading makes the peer's clock appear slow. A leader whose own clock is slow would then trust that clock,
// backdate its entries, and let them expire early.
test.each([
  ['accepts', 'has a round trip at the limit', echoing(4_000), 5_000],
  ['discards', 'has a longer round trip', echoing(3_999), 5_000],
  ['accepts', 'echoes nothing, soon after startup', { timestamp }, 1_100],
  ['discards', 'echoes nothing, long after startup', { timestamp }, 1_101],
  ['discards', 'echoes an earlier boot', echoing(4_999, asBootId('earlier')), 5_000],
])('%s the clock reading of a report that %s', (outcome, _, fields, arrivalMs) => {
  let monotonicMs = 100;
  const peers = createRegistry(() => monotonicMs);
  const hello = makeHello('n2');
  peers.onConnect(hello);
  monotonicMs = 500;
  peers.recordReport(hello, makeReport({ clockMs: 50_000 }), asIndex(0));
  monotonicMs = arrivalMs;
  peers.recordReport(hello, makeReport({ ...fields, clockMs: 50_250 }), asIndex(0));
  expect(peers.getClockReading(hello.replica)).toMatchObject(
    outcome === 'accepts' ? { wallMs: 50_250, monotonicMs: arrivalMs } : { wallMs: 50_000, monotonicMs: 500 },
  );
});
