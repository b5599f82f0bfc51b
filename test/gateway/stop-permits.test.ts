/**
 * Unless `all` is set, `ok-to-stop` reports whether the node that receives the request may stop. The client of a
 * gateway cannot choose that node.
 */
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { requestJson } from './proxied-cells.ts';
import { TestGateway } from './test-gateway.ts';

test('a gateway rejects ok-to-stop for one node, and forwards it for all nodes', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const gateway = await TestGateway.start({ members: [node.url] });
  onTestFinished(() => gateway.stop());
  const send = (body?: object) => requestJson(gateway.url, 'POST', '/api/v1/cluster/ok-to-stop', body);
  for (const body of [undefined, {}, { all: false }])
    expect(await send(body)).toMatchObject({ status: 400, body: { error: { code: 'bad-request' } } });
  expect(await send({ all: true })).toMatchObject({ status: 200, body: { okToStop: true } });
});
