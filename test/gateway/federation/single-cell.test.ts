/** Some commands cover only one cluster. Through a gateway with several cells, they report the skipped cells. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCli } from '../../cli/run-quorate.ts';
import { FakeMember } from '../fake-members.ts';
import { createTraceId, ProxiedCells } from '../proxied-cells.ts';

let setup: ProxiedCells<'a' | 'b'>;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: {}, b: null });
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
  await setup.cells.a.storeTrace(createTraceId());
});
afterAll(() => setup.stop());

test.each(['backup --to', 'archive write --to', 'deletions --export'])(
  '%s writes its output, names the skipped cell once, and fails',
  async (command) => {
    const path = join(setup.directory, command.replaceAll(' ', ''));
    const { code, stderr } = await runCli([...command.split(' '), path, '--url', url]);
    expect([code, stderr.match(/skipped cell b/g)?.length, existsSync(path)]).toEqual([1, 1, true]);
  },
);

test('verify compares the nodes of the first cell, and fails', async () => {
  const { code, stdout } = await runCli(['verify', '--json', '--url', url]);
  expect(JSON.parse(stdout)).toMatchObject({ sound: false, skippedCells: ['b'], nodes: [{ id: 'n1' }] });
  expect(code).toBe(1);
});

test('rejects an unknown cell by name, and lists the valid names', async () => {
  const response = await fetch(`${url}/api/v1/log?cell=typo`);
  expect([response.status, await response.text()]).toEqual([400, expect.stringMatching(/typo.*a, b/)]);
});

test.each([
  [{ a: 'gone', b: 'write' }, '', 'a'],
  [{ a: 'write', b: 'write' }, '?cell=b', null],
  [{ a: 'write' }, '', null],
] as const)('with the cells %j and the query "%s", the skipped cells are %s', async (states, query, expected) => {
  const gateway = await setup.startGateway(states);
  const response = await fetch(`${gateway.url}/api/v1/log${query}`);
  await response.arrayBuffer();
  expect([response.status, response.headers.get('quorate-skipped-cells')]).toEqual([200, expected]);
});

test.each(['cluster status', 'archive', 'archive skip', 'archive stop'])(
  '%s names the skipped cell once, and fails',
  async (command) => {
    const { code, stdout, stderr } = await runCli([...command.split(' '), '--url', url]);
    expect([code, stderr.match(/skipped cell b/g)?.length]).toEqual([1, 1]);
    expect(stdout).toContain(setup.directory);
  },
);

test('the preview of archive take-over names the skipped cell, and fails', async () => {
  expect(await runCli(['archive', 'take-over', '--url', url])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('skipped cell b'),
  });
});

test('archive accept does not bypass a gateway that has several cells', async () => {
  const [gateway, leader] = await Promise.all([FakeMember.start('n1'), FakeMember.start('n2')]);
  const status = { id: 'n1', clusterId: leader.clusterId, leader: 'n2', members: [{ id: 'n2', http: leader.url }] };
  gateway.onProbe = (_request, response) =>
    void response.writeHead(200, { 'quorate-skipped-cells': 'b' }).end(JSON.stringify(status));
  gateway.onRequest = (_request, response) => void response.writeHead(400).end();
  const { code } = await runCli(['archive', 'accept', 'x.parquet', '--ticket', 'T-1', '--yes', '--url', gateway.url]);
  await Promise.all([gateway.stop(), leader.stop()]);
  expect([code, gateway.requestCount, leader.requestCount]).toEqual([1, 1, 0]);
});
