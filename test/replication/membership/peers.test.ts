/** What peers say of their clocks, and how long it is known. */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex, asReplicaId } from '../../../src/raft/types.ts';
import { Peers } from '../../../src/replication/membership/peers.ts';
import { helloOf, n1, reportOf } from '../transport/samples.ts';

test('the clock of a peer is kept with the time at which it came, also while that is away; not for another incarnation', () => {
  let monotonicMs = 100;
  const clock = { nowMs: () => 0, monotonicMs: () => monotonicMs, after: () => () => undefined };
  const peers = new Peers({ node: n1, clock, logger: silentLogger, addresses: { best: new Map() } });
  const hello = helloOf('n2');
  peers.onConnect(hello);
  expect(peers.getClockReading(hello.replica)).toBeNull();
  peers.recordReport(hello, reportOf({ clockMs: 5_000 }), asIndex(0));
  const told = { wallMs: 5_000, monotonicMs: 100 };
  expect(peers.getClockReading(hello.replica)).toMatchObject(told);
  peers.onDisconnect(hello.node);
  peers.onConnect(hello);
  expect(peers.getClockReading(hello.replica)).toMatchObject(told);
  expect(peers.getClockReading(asReplicaId('n2#zz'))).toBeNull();
  const returned = helloOf('n2', { replica: asReplicaId('n2#zz') });
  monotonicMs = 900;
  peers.recordReport(returned, reportOf({ clockMs: 7_000 }), asIndex(0));
  expect(peers.getClockReading(hello.replica)).toBeNull();
  expect(peers.getClockReading(returned.replica)).toMatchObject({ wallMs: 7_000, monotonicMs: 900 });
});
