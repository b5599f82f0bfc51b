/** Tests the command line of a local node, without starting it. */
import { expect, test } from 'vitest';
import { LocalNode } from '../../../src/cli/dev/local-node.ts';

class InspectableNode extends LocalNode {
  getFlag(name: string): string | undefined {
    return this.args[this.args.indexOf(name) + 1];
  }
}

test.each([
  ['0.0.0.0', '0.0.0.0'],
  ['::', '[::]'],
  ['::1', '[::1]'],
])('formats the listen addresses for the host %s', (listenHost, host) => {
  const addresses = { grpc: 'localhost:1', http: 'localhost:2', peer: '127.0.0.1:3' };
  const node = new InspectableNode({ id: 'n1', data: 'data', members: { cluster: '' }, listenHost, ...addresses });
  expect([node.getFlag('--grpc'), node.getFlag('--http')]).toEqual([`${host}:1`, `${host}:2`]);
});
