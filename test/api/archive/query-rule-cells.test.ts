/** The cells behind a gateway agree on the sample of an archive rule, also with `--routing load`. */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readStoredSpans } from '../../../src/archive/process/parquet/stored-spans.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { createExport, createTraceId, ProxiedCells, requestJson } from '../../gateway/proxied-cells.ts';
import { waitUntilArchived } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { getJson } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';

const names = ['a', 'b', 'c'] as const;

/** Returns the trace ID of each row. */
async function readTraceIds(pattern: string): Promise<string[]> {
  const [traceIds, fields] = [[] as string[], new SpanFields()];
  for (const path of globSync(pattern))
    for await (const rows of readStoredSpans(new Blob([readFileSync(path)]), { has: () => false }))
      for (const { raw, start, end } of rows) {
        fields.read(raw, start, end);
        traceIds.push(Buffer.from(raw.subarray(fields.traceIdOffset, fields.traceIdOffset + 16)).toString('hex'));
      }
  return traceIds;
}

test('three cells sample the same trace IDs, and the gateway keeps each trace in one cell', async () => {
  const rulesFile = join(createTestDirectory('query-rule-cells'), 'keep.yaml');
  writeFileSync(rulesFile, 'rules: [{ name: baseline, sample: 25%, keep: 90d }]');
  const archive = { rulesFile, everyMs: 1_000, keep: [{ service: '*', days: 8 }] };
  const setup = await ProxiedCells.start({ a: archive, b: archive, c: archive });
  onTestFinished(() => setup.stop());
  const gateway = await setup.startGateway({ a: 'write', b: 'write', c: 'write' }, 'load');
  await eventually('the status of the cells', async () =>
    (await Promise.all(names.map((name) => getJson<object>(`${setup.cells[name].node.url}/api/v1/cluster`)))).every(
      (status) => JSON.stringify(status).includes('baseline'),
    ),
  );
  const traceIds = Array.from({ length: 100 }, createTraceId);
  for (let part = 0; part < 2; part += 1)
    expect((await requestJson(gateway.url, 'POST', '/v1/traces', createExport(traceIds))).status).toBe(200);
  const [samples, routedIds] = [[] as string[][], [] as string[]];
  for (const name of names) {
    const cell = setup.cells[name];
    const ownIds: string[] = [];
    for (const traceId of traceIds) if (await cell.hasTrace(traceId)) ownIds.push(traceId);
    expect(ownIds.length).toBeGreaterThan(10);
    routedIds.push(...ownIds);
    // After a failover, any cell can receive a part of any trace.
    await cell.requestJson('POST', '/v1/traces', createExport(traceIds));
    await waitUntilArchived(cell.node, traceIds.length + 2 * ownIds.length);
    const readPeriod = (keep: string) => readTraceIds(join(setup.directory, name, `spans/keep=${keep}/*/*.parquet`));
    const sample = new Set(await readPeriod('90d'));
    expect((await readPeriod('8d')).filter((traceId) => sample.has(traceId))).toEqual([]);
    samples.push([...sample].toSorted());
  }
  expect(routedIds.toSorted()).toEqual(traceIds);
  expect(Math.abs((samples[0]?.length ?? 0) - 25)).toBeLessThan(15);
  expect(samples).toEqual(names.map(() => samples[0]));
});
