/** The message kinds here are arbitrary examples: `hand-over` is a leadership transfer, and `found` a bootstrap. */
import { expect, test } from 'vitest';
import { asIndex, asTerm } from '../../../src/raft/types.ts';
import { failedDelivery } from '../../../src/replication/transport/delivery.ts';
import { PeerLink } from '../../../src/replication/transport/peer-link.ts';
import { makeHello } from './samples.ts';

test('dispatches a message to the last handler registered for its kind, and drops it if there is none', () => {
  const link = new PeerLink({ send: () => false, trackBulk: () => failedDelivery });
  const handled: string[] = [];
  link.register({ forward: ({ term }, from) => handled.push(`forward of term ${term} from ${from.node}`) });
  link.register({ 'hand-over': () => handled.push('replaced hand-over handler'), found: () => handled.push('found') });
  link.register({ 'hand-over': ({ id }) => handled.push(`hand-over ${id}`) });
  const from = makeHello('n2');
  link.receive(from, { kind: 'forward', term: asTerm(3), payload: new Uint8Array(0) });
  link.receive(from, { kind: 'members-changed', requestId: 'r', result: { outcome: 'begun', index: asIndex(1) } });
  link.receive(from, { kind: 'hand-over', id: 'a:1', to: null });
  expect(handled).toEqual(['forward of term 3 from n2', 'hand-over a:1']);
});
