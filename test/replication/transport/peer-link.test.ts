import { expect, test } from 'vitest';
import { asIndex, asTerm } from '../../../src/raft/types.ts';
import { PeerLink } from '../../../src/replication/transport/peer-link.ts';
import { helloOf } from './samples.ts';

test('a message goes to the part of the node that answers its kind last, and is dropped where none does', () => {
  const link = new PeerLink({ send: () => false });
  const heard: string[] = [];
  link.register({ forward: ({ term }, from) => heard.push(`forward of term ${term} from ${from.node}`) });
  link.register({ 'hand-over': () => heard.push('the first'), found: () => heard.push('found') });
  link.register({ 'hand-over': ({ id }) => heard.push(`hand-over ${id}`) });
  const from = helloOf('n2');
  link.receive(from, { kind: 'forward', term: asTerm(3), payload: new Uint8Array(0) });
  link.receive(from, { kind: 'members-changed', requestId: 'r', result: { outcome: 'begun', index: asIndex(1) } });
  link.receive(from, { kind: 'hand-over', id: 'a:1', to: null });
  expect(heard).toEqual(['forward of term 3 from n2', 'hand-over a:1']);
});
