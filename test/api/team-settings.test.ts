/** Tests the `--team-settings` file, and which of its sections each client receives. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { parseTeamSettings } from '../../src/api/ui/team-settings.ts';
import { TestGateway } from '../gateway/test-gateway.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { getJson } from '../support/json-spans.ts';
import { createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';
import { TestNode } from './test-node.ts';

const directory = createTestDirectory('team-settings', afterAll);
const teamSettings = join(directory, 'team.json');
const common = { logUrlTemplate: 'https://logs.example/{traceId}', searches: [{ name: 'Errors', query: 'error' }] };
const prod = {
  logUrlTemplate: 'https://prod.example/{traceId}',
  searches: [{ name: 'Fjord', query: 'customer=fjord' }],
};
const auth = writeAuthFile(join(directory, 'auth.json'), {
  tokens: [
    createTokenEntry('tester', ['read'], { tenants: ['staging'] }),
    createTokenEntry('both', ['read'], { tenants: ['staging', 'prod'] }),
    createTokenEntry('writer', ['write']),
  ],
});
let node: TestNode;

beforeAll(async () => {
  // As Windows editors save it.
  writeFileSync(teamSettings, `\uFEFF${JSON.stringify({ ...common, tenants: [{ name: 'prod', ...prod }] })}\r\n`);
  node = await TestNode.start({ auth, teamSettings });
});
afterAll(() => node.stop());

test.each(['a node', 'a gateway', 'a gateway with --auth', 'a gateway with cells'])(
  "%s serves only the selected tenants' sections",
  async (server) => {
    const cells = join(directory, 'cells.json');
    writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [node.url] }] }));
    const upstream = server.endsWith('cells') ? { cells } : { members: [node.url] };
    const gateway =
      server === 'a node'
        ? null
        : await TestGateway.start({ ...upstream, auth: server.endsWith('--auth') ? auth : null });
    onTestFinished(() => gateway?.stop());
    const url = `${(gateway ?? node).url}/api/v1/team-settings`;
    const searches = [...common.searches, ...prod.searches];
    expect(await getJson(url, {}, asClient('tester'))).toEqual(common);
    expect(await getJson(url, {}, asClient('both'))).toEqual({ ...common, searches });
    expect(await getJson(url, {}, asClient('both', 'prod'))).toEqual({ ...prod, searches });
    for (const headers of [asClient('tester', 'prod'), asClient('writer')])
      expect((await fetch(url, { headers })).status).toBe(403);
    expect((await fetch(url)).status).toBe(401);
  },
);

test('ignores an invalid version of the file, and loads the next valid one', async () => {
  const reload = async (text: string): Promise<unknown> => {
    writeFileSync(teamSettings, text);
    await node.node.reloadFiles();
    return getJson(`${node.url}/api/v1/team-settings`, {}, asClient('tester'));
  };
  expect(await reload('{')).toEqual(common);
  expect(await reload('{}')).toEqual({ logUrlTemplate: null, searches: [] });
});

test.each([
  ['{"serches": []}', '"searches"'],
  ['{"searches": [{}], "searches": []}', 'set again'],
  ['{"searches": [{"query": "error"}]}', 'searches[0].name'],
  ['{"searches": [\n{"name": "a", "query": "{error"}]}', 'line 2: searches[0].query'],
  ['{"charts": [{"name": "a", "url": "/ui/map"}]}', 'charts[0].url'],
  ['{"charts": [{"name": "a", "url": "/ui/explore?q={error"}]}', 'charts[0].url is invalid'],
  ['{"logUrlTemplate": "javascript:alert(1)"}', 'https://'],
  ['{"logUrlTemplate": "https://{service}.example/"}', 'host name'],
  ['{"logUrlTemplate": "https://me:secret@logs.example/"}', 'credentials'],
  ['{"tenants": [{"name": "a,b"}]}', 'tenants[0].name'],
  ['{"tenants": [{"name": "a"}, {"name": "a"}]}', 'tenants[1].name'],
])('rejects %j', (text, expected) => {
  expect(() => parseTeamSettings(text)).toThrow(expected);
});

test('warns about a misspelled placeholder', () => {
  const warnings: string[] = [];
  parseTeamSettings('{"logUrlTemplate": "https://logs.example/{trace_id}"}', (message) => void warnings.push(message));
  expect(warnings).toEqual([expect.stringContaining('{traceId}')]);
});

test('a chart keeps only the parameters of its link, and reaches only the readers of its tenant', () => {
  const charts = [
    { name: 'Revenue', url: 'https://traces.example/q/ui/explore?tenant=prod&by=merchant&range=yesterday' },
  ];
  const lookup = parseTeamSettings(JSON.stringify({ tenants: [{ name: 'prod', charts }] }));
  expect(lookup(new Set(['prod'])).charts).toEqual([{ name: 'Revenue', parameters: 'by=merchant&range=yesterday' }]);
  expect(lookup(new Set(['test'])).charts).toBeUndefined();
});
