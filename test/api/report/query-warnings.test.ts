/** Every stored or submitted query is checked against the settings of the cluster. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { ArchiveStatus } from '../../../src/archive/archive-status.ts';
import { parseWarningHeader } from '../../../src/common/warning-header.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { getJson, sendSpans } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';
import { buildUrl, createSpan } from './report-client.ts';

const directory = createTestDirectory('query-warnings', afterAll);
const paths = ['traces', 'groups', 'aggregate', 'export/spans', 'export/groups'];

/** Returns the warnings of the header, which the body must repeat if it has a place for them. */
async function readWarnings(
  url: string,
  path: string,
  parameters: Record<string, string>,
  headers = {},
): Promise<string[]> {
  const accept = path.startsWith('export') ? 'application/x-ndjson' : 'application/json';
  const response = await fetch(buildUrl(url, path, { ...(path === 'groups' && { by: 'service' }), ...parameters }), {
    headers: { accept, ...headers },
  });
  const { warnings = [] } = JSON.parse((await response.text()).trim().split('\n').at(-1) ?? '') as {
    warnings?: string[];
  };
  expect(response.status).toBe(200);
  if (path !== 'groups') expect(warnings).toEqual(parseWarningHeader(response.headers));
  return parseWarningHeader(response.headers);
}

describe('with redaction', () => {
  let cells: FederatedCells;
  beforeAll(async () => {
    const redaction = { remove: ['card'], hash: ['email'], hashKey: new Uint8Array(32), cards: false, prompts: false };
    cells = await FederatedCells.fromNodes([await TestNode.start({ redaction })]);
  });
  afterAll(() => cells.stop());

  test.each(paths)('/%s warns about a condition that cannot match, on a node and through a gateway', async (path) => {
    for (const url of [cells.nodes[0]?.url ?? '', cells.url]) {
      expect(await readWarnings(url, path, { q: 'card=*' })).toEqual([expect.stringMatching(/card.*--redact /)]);
      expect(await readWarnings(url, path, { q: 'order=1' })).toEqual([]);
    }
  });

  test.each([
    'tempo/api/search?q={.KEY="1"}',
    'tempo/api/metrics/query?q={span.KEY="1"} | rate()',
    'tempo/api/metrics/query_range?q={} | sum_over_time(span.KEY)',
    'jaeger/api/traces?service=pay&tag=KEY:1',
    'jaeger/api/v3/trace-summaries?query.attributes={"KEY":"1"}&query.start_time_min=2025-01-01T00:00:00Z&query.start_time_max=2025-01-02T00:00:00Z',
    'zipkin/api/v2/traces?annotationQuery=KEY=1',
  ])('/%s warns in a header', async (path) => {
    for (const url of [cells.nodes[0]?.url ?? '', cells.url]) {
      const read = async (key: string): Promise<unknown> => {
        const response = await fetch(`${url}/${path.replace('KEY', key)}`);
        return [response.status, parseWarningHeader(response.headers)];
      };
      expect(await read('card')).toEqual([200, [expect.stringMatching(/card.*--redact /)]]);
      expect(await read('order')).toEqual([200, []]);
    }
  });

  test.each([
    ['aggregate', { measure: 'sum(card)' }],
    ['export/groups', { by: 'card' }],
    ['export/spans', { column: 'card' }],
    ['traces', { columns: 'order,card' }],
  ])('/%s warns about %j', async (path, parameters) => {
    expect(await readWarnings(cells.url, path, parameters)).toEqual([expect.stringContaining('card')]);
  });

  test('a query succeeds if a cell cannot check it', async () => {
    cells.pathTransforms.set(0, (path) => path.replace('query-warnings', 'unknown'));
    onTestFinished(() => cells.pathTransforms.clear());
    expect(await readWarnings(cells.url, 'aggregate', { q: 'card=*' })).toEqual([]);
  });
});

describe('if clients write only to the tenant production', () => {
  const logged: object[] = [];
  const toHeaders = (name: string) => ({ authorization: `Bearer ${name.padEnd(32, '-')}` });
  let node: TestNode;
  beforeAll(async () => {
    const toToken = (name: string, roles: string[], tenants: string[]) => ({
      name,
      roles,
      tenants,
      sha256: createHash('sha256').update(name.padEnd(32, '-')).digest('hex'),
    });
    const tokens = [
      toToken('team', ['read', 'write'], ['production']),
      toToken('reader', ['read'], ['default']),
      toToken('admin', ['read', 'admin', 'metrics'], ['*']),
    ];
    const rule = { query: 'payment.id=*', keep: '400d' };
    const rules = [
      { ...rule, name: 'unwritten', tenant: 'default' },
      { ...rule, name: 'good', tenant: 'production' },
      { ...rule, name: 'stopped', tenant: 'production', query: 'renamed=*' },
    ];
    const [auth, rulesFile] = ['auth.json', 'keep.yaml'].map((name) => join(directory, name)) as [string, string];
    writeFileSync(auth, JSON.stringify({ tokens }));
    writeFileSync(rulesFile, JSON.stringify({ rules }));
    const archive = {
      location: join(directory, 'archive'),
      rulesFile,
      everyMs: 1_000,
      keep: [{ service: '*', days: 8 }],
      duckdb: null,
    };
    const ignore = (): void => undefined;
    const logger = {
      debug: ignore,
      info: ignore,
      error: ignore,
      fatal: ignore,
      warn: (fields: object) => void logged.push(fields),
    };
    node = await TestNode.start({ auth, archive, archiveMarginMs: 100 }, undefined, logger);
  });
  afterAll(() => node.stop());

  test.each(paths)('/%s warns about a tenant without writers, or one that is not selected', async (path) => {
    expect(await readWarnings(node.url, path, {}, toHeaders('reader'))).toEqual([
      expect.stringContaining('tenant default'),
    ]);
    expect(await readWarnings(node.url, path, { q: 'quorate.tenant:staging' }, toHeaders('team'))).toEqual([
      expect.stringContaining('"staging"'),
    ]);
    expect(await readWarnings(node.url, path, {}, toHeaders('team'))).toEqual([]);
  });

  test('an archive rule that cannot match, or does not, is in the log, the status and a metric', async () => {
    const isLogged = async (rule: string): Promise<boolean> =>
      logged.some((fields) => 'rule' in fields && fields.rule === rule);
    await eventually('the warning about the tenant', () => isLogged('unwritten'));
    await sendSpans(
      node.url,
      [createSpan('paid', 'pay', Date.now(), { 'payment.id': { stringValue: '1' } })],
      toHeaders('team'),
    );
    await eventually('the warning about the matches', () => isLogged('stopped'));
    const { archive } = await getJson<{ archive: ArchiveStatus }>(`${node.url}/api/v1/cluster`, {}, toHeaders('admin'));
    expect(Object.fromEntries(archive.queryRules?.map(({ name, warnings }) => [name, warnings]) ?? [])).toEqual({
      unwritten: [expect.stringContaining('tenant default'), expect.stringContaining('no trace')],
      good: [],
      stopped: [expect.stringContaining('no trace')],
    });
    const metrics = await (await fetch(`${node.url}/metrics`, { headers: toHeaders('admin') })).text();
    expect(metrics.match(/(?<=^quorate_archive_rule_ineffective\{rule=")[^"]+(?="\} 1)/gm)?.toSorted()).toEqual([
      'default/unwritten',
      'production/stopped',
    ]);
    expect(await isLogged('good')).toBe(false);
  });
});
