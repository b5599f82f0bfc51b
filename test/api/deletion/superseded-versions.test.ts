/** A deletion does not select a trace by the outcome of a span that was sent in progress, but does by its values. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { runCli } from '../../cli/run-quorate.ts';
import { ProxiedCells } from '../../gateway/proxied-cells.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';
import { listBlockingReasons, previewDeletion } from './deletion-client.ts';

const directory = createTestDirectory('superseded-versions', afterAll);
const startNs = toNs(getFixtureStartMs(1));
const endNs = startNs + toNs(900);
/** More than the first page of a deletion, so that the set search finds the older traces. */
const bulkTraces = Array.from({ length: 2_100 }, (_, position) => `bulk ${position}`);
const createPayment = (trace: string) => ({ trace, id: trace, service: 'pay', startNs, endNs: 0n });

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start({ logs: 'all' });
  await sendSpans(node.url, [
    { ...createPayment('failed'), values: { 'user.id': '4711' } },
    { ...createPayment('paid'), values: { 'user.id': '4712' } },
    createPayment('running'),
  ]);
  await sendSpans(node.url, [
    { ...createPayment('failed'), endNs, fields: { status: { code: 2 } } },
    { ...createPayment('paid'), endNs },
  ]);
  await sendLogs(node.url, [{ trace: 'failed', span: 'failed', timeNs: startNs, values: { attempt: 1 } }]);
});
afterAll(() => node.stop());

test.each([
  ['service:pay -error', ['paid', 'running'], ['undecided']],
  ['service:pay -failed=true', ['paid', 'running'], ['undecided']],
  ['service:pay failed=false', ['paid', 'running'], ['undecided']],
  ['service:pay duration_ms<100', ['running'], ['undecided']],
  ['user.id=4711 -error', [], ['undecided']],
  ['attempt=1 -error', [], ['undecided']],
  ['user.id=4712 -error', ['paid'], []],
  ['user.id=4711', ['failed'], []],
  ['service:pay (user.id=4711 or -error)', ['failed', 'paid', 'running'], []],
  ['error', ['failed'], []],
])('%s selects %j, with the gaps %j', async (where, traces, reasons) => {
  const preview = await previewDeletion(node, { where });
  expect([preview.traceIds, listBlockingReasons(preview)]).toEqual([traces.map(deriveTraceId).toSorted(), reasons]);
});

test('a search of a backup does not add the undecided trace', async () => {
  const backup = join(directory, 'backup');
  expect(await runCli(['backup', '--url', node.url, '--to', backup])).toMatchObject({ code: 0 });
  const flags = ['--where', 'service:pay -error', '--backup', backup, '--url', node.url];
  expect(await runCli(['trace', 'delete', ...flags])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('--confirm 2'),
  });
});

test('a large deletion keeps the undecided trace too', async () => {
  await sendSpans(
    node.url,
    bulkTraces.map((trace) => ({ ...createPayment(trace), startNs: endNs, endNs })),
  );
  const preview = await previewDeletion(node, { where: 'service:pay -error' });
  expect([preview.traceIds.length, listBlockingReasons(preview)]).toEqual([bulkTraces.length + 2, ['undecided']]);
});

test('a gateway keeps the undecided trace if its log record is in another cell', async () => {
  const setup = await ProxiedCells.start({ a: null, b: null });
  onTestFinished(() => setup.stop());
  const gateway = await setup.startGateway({ a: 'write', b: 'write' });
  const payment = createPayment('split');
  await sendSpans(setup.cells.a.node.url, [payment]);
  await sendSpans(setup.cells.a.node.url, [{ ...payment, endNs, fields: { status: { code: 2 } } }]);
  const record = { trace: 'split', span: 'split', timeNs: startNs, eventName: 'retry', values: { attempt: 1 } };
  await sendLogs(setup.cells.b.node.url, [record]);
  const preview = await previewDeletion(gateway, { where: 'attempt=1 -error' });
  expect([preview.traceIds, listBlockingReasons(preview)]).toEqual([[], ['undecided']]);
});
