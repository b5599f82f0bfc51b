/** A gateway retries a request on another member only if the request changes nothing, whatever its method. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { buildErrorBody } from '../../src/api/http/error-responses.ts';
import { QuorateError } from '../../src/common/errors.ts';
import { TestNode } from '../api/test-node.ts';
import { FakeMember } from './fake-members.ts';
import { TestGateway } from './test-gateway.ts';

const unavailableBody = JSON.stringify(buildErrorBody(new QuorateError('unavailable', 'no quorum')));

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(() => node.stop());

function writeCellsFile(urls: readonly string[]): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-retries-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'cells.json');
  writeFileSync(file, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls }] }));
  return file;
}

test.each([
  { flag: 'members', path: '/mcp', attempts: 2 },
  { flag: 'members', path: '/api/v1/deletions/found', attempts: 2 },
  { flag: 'members', path: '/api/v1/deletions', attempts: 1 },
  { flag: 'cells', path: '/api/v1/deletions/found', attempts: 2 },
])('with $flag, POST $path is sent to $attempts of 2 unavailable members', async ({ flag, path, attempts }) => {
  const members = await Promise.all([FakeMember.start('n1'), FakeMember.start('n2')]);
  const receiverIds = new Set<string>();
  for (const member of members) {
    onTestFinished(() => member.stop());
    member.clusterId = 'c1';
    member.members = members.map(({ id, url }) => ({ id, http: url }));
    member.onRequest = (request, response) => {
      if (request.url?.split('?')[0] === path) {
        receiverIds.add(member.id);
        response.writeHead(503, { 'content-type': 'application/json' }).end(unavailableBody);
      } else {
        // With cells, the gateway first reads the earlier deletions.
        get(`${node.url}${request.url}`, (upstream) =>
          upstream.pipe(response.writeHead(upstream.statusCode ?? 500, upstream.headers)),
        );
      }
    };
  }
  const urls = members.map(({ url }) => url);
  const gateway = await TestGateway.start(flag === 'members' ? { members: urls } : { cells: writeCellsFile(urls) });
  onTestFinished(() => gateway.stop());
  const response = await fetch(gateway.url + path, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ where: 'user.id=4711' }),
  });
  await response.arrayBuffer();
  expect([response.status, receiverIds.size]).toEqual([503, attempts]);
});
