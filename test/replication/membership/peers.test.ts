/** How long the clock readings of peers are kept. */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex, asReplicaId } from '../../../src/raft/types.ts';
import { PeerRegistry } from '../../../src/replication/membership/peers.ts';
import { makeHello, n1, makeReport } from '../transport/samples.ts';

test("keeps a peer's clock reading and its arrival time across reconnects, but not across incarnations", () => {
  let monotonicMs = 100;
  const clock = { nowMs: () => 0, monotonicMs: () => monotonicMs, after: () => () => undefined };
  const peers = new PeerRegistry({ node: n1, clock, logger: silentLogger, addresses: { preferredByNode: new Map() } });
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
