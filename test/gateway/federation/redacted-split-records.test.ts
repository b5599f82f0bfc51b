/**
 * A redacted log record can exclude its trace from a deletion. A gateway must not delete that trace when the record is
 * in a different cell than its span.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestNode } from '../../api/test-node.ts';
import { restartWithArchiveOnly } from '../../support/archived-node.ts';
import { isDeep } from '../../support/depth.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { TestGateway } from '../test-gateway.ts';

const redaction = {
  remove: ['password'],
  hash: ['user.id'],
  hashKey: Buffer.alloc(32, 7),
  cards: true,
  prompts: false,
};
const deployments = isDeep ? ['cp', 'ap', 'tenant', 'archive'] : ['cp'];

describe.each(deployments)('%s', (deployment) => {
  const directory = createTestDirectory('redacted-split-records', afterAll);
  const headers = deployment === 'tenant' ? { 'x-scope-orgid': 'prod' } : {};
  const timeNs = toNs(getFixtureStartMs(1));
  let spanCell: TestNode;
  let recordCell: TestNode;
  /** Stores the same data as both cells together. */
  let reference: TestNode;
  let gateway: TestGateway;

  async function startNodeWith(name: string, contents: readonly ('span' | 'record')[]): Promise<TestNode> {
    const archive = { location: join(directory, name), everyMs: 1_000, keep: [], duckdb: null };
    const options = {
      redaction,
      mode: deployment === 'ap' ? 'ap' : 'cp',
      trustsTenantHeader: deployment === 'tenant',
      archive: deployment === 'archive' ? archive : null,
    } as const;
    const node = await TestNode.start(options);
    const span = { trace: 'order', id: 's', name: 'charge', startNs: timeNs, endNs: timeNs + 1n };
    const values = { 'user.id': 'ada', card: '4111111111111111', password: 'secret' };
    const record = { trace: 'order', span: 's', timeNs, eventName: 'note', body: 'keep order 42', values };
    if (contents.includes('span')) await sendSpans(node.url, [span], headers);
    if (contents.includes('record')) await sendLogs(node.url, [record], headers);
    return deployment === 'archive' ? restartWithArchiveOnly(node, options, contents.length) : node;
  }

  async function previewDeletion({ url }: TestNode | TestGateway, where: string): Promise<unknown> {
    const response = await fetch(`${url}/api/v1/deletions/found`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/json' },
      body: JSON.stringify({ where }),
    });
    return { status: response.status, body: await response.json() };
  }

  beforeAll(async () => {
    [spanCell, recordCell, reference] = await Promise.all([
      startNodeWith('a', ['span']),
      startNodeWith('b', ['record']),
      startNodeWith('reference', ['span', 'record']),
    ]);
    const cells = Object.entries({ a: spanCell, b: recordCell }).map(([name, { url }]) => ({
      name,
      state: 'write',
      urls: [url],
    }));
    const cellsPath = join(directory, 'cells.json');
    writeFileSync(cellsPath, JSON.stringify({ cells }));
    gateway = await TestGateway.start({ cells: cellsPath });
  });
  afterAll(async () => {
    await gateway.stop();
    await Promise.all([spanCell, recordCell, reference].map((node) => node.stop()));
  });

  test.each(['-text:42', '-user.id=ad*', '-user.id=ada', '-card=4111*', '-password=secret'])(
    'rejects a deletion if the record may fail %s',
    async (negation) => {
      const where = `name=charge ${negation}`;
      expect(await previewDeletion(reference, where)).toMatchObject({ status: 200, body: { traces: 0 } });
      expect(await previewDeletion(gateway, where)).toMatchObject({ status: 409 });
    },
  );

  test.each(['user.id=ada', 'name=charge -user.id=grace', 'name=charge -tier=gold'])(
    'selects the trace by %s, as a single node does',
    async (where) => {
      for (const server of [reference, gateway])
        expect(await previewDeletion(server, where)).toMatchObject({ status: 200, body: { traces: 1 } });
    },
  );
});
