/** Threshold rules at the edges: edits of grouped and pending rules, `min_count`, odd groups and delayed exports. */
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { AlertCluster, encodeSpans } from './alert-cluster.ts';

const rule = { alert: 'T', window: '1m', after: '0s' };
let lastTrace = 0;

const getNowMs = (cluster: AlertCluster): number => Math.floor(cluster.store.events.logTimeMs);

async function start(...rules: object[]): Promise<AlertCluster> {
  const cluster = await new AlertCluster(rules.map((fields) => ({ ...rule, ...fields }))).startAll();
  await cluster.skip(minuteMs - (getNowMs(cluster) % minuteMs));
  return cluster;
}

async function edit(cluster: AlertCluster, ...rules: object[]): Promise<void> {
  cluster.setRules(rules.map((fields) => ({ ...rule, ...fields })));
  await cluster.runFor(1_000);
}

async function send(
  cluster: AlertCluster,
  counts: Record<string, number>,
  options: Parameters<typeof encodeSpans>[2] = {},
) {
  const exports = Object.entries(counts).map(([service, length]) =>
    encodeSpans(
      service,
      Array.from({ length }, () => (lastTrace += 1)),
      { startMs: getNowMs(cluster), ...options },
    ),
  );
  await cluster.scheduler.complete(cluster.store.write(Buffer.concat(exports), {}));
}

async function runMinute(...parameters: Parameters<typeof send>): Promise<void> {
  await send(...parameters);
  await parameters[0].skip(minuteMs - 1_500);
}

test('a query that excludes groups closes their alerts, and does not take them for silent', async () => {
  const silence = { threshold: 'count < 1', by: 'service' };
  const cluster = await start(silence);
  await runMinute(cluster, { old: 1, staging: 1, shop: 1 });
  await runMinute(cluster, { staging: 1, shop: 1 });
  await edit(cluster, { ...silence, query: '-service:old -service:staging' });
  await runMinute(cluster, { staging: 1 });
  expect(await cluster.readReasons()).toEqual(['T firing old', 'T resolved old rule-changed', 'T firing shop']);
});

test('Alertmanager gets only the open alert if a closed one has the same labels', async () => {
  const cluster = await start({ threshold: 'count > 0', by: 'service' });
  await runMinute(cluster, { shop: 1 });
  await edit(cluster, { threshold: 'count > 0', labels: { service: 'shop' } });
  expect(cluster.listNotifications().filter(({ labels }) => 'service' in labels)).toMatchObject([{ isOpen: true }]);
});

test('an edit updates the value of a firing group', async () => {
  const cluster = await start({ threshold: 'count > 1', by: 'service' });
  await runMinute(cluster, { shop: 3 }, { durationMs: 900 });
  await edit(cluster, { threshold: 'max(duration) > 500ms', by: 'service' });
  expect(cluster.status.threshold?.groups).toMatchObject([{ state: 'firing', value: 900_000_000 }]);
});

test.for([
  ['a removal', []],
  ['another query', [{ threshold: 'count > 0', for: '3m', query: 'service:shop' }]],
] as const)('%s restarts the time for which a rule is pending', async ([, rules]) => {
  const pending = { threshold: 'count > 0', for: '3m' };
  const cluster = await start(pending);
  for (let minute = 0; minute < 3; minute += 1) await runMinute(cluster, { shop: 1 });
  await edit(cluster, ...rules);
  await edit(cluster, pending);
  expect(cluster.status.state).toBe('pending');
  await runMinute(cluster, { shop: 1 });
  expect(await cluster.readReasons()).toEqual([]);
});

test('a longer `after` resets the late spans, and does not evaluate an old incident again', async () => {
  const cluster = await start({ threshold: 'count > 1' });
  await runMinute(cluster, { shop: 3 });
  await runMinute(cluster, { shop: 1 }, { startMs: getNowMs(cluster) - 10 * minuteMs });
  expect(cluster.status.late).toBe(1);
  await edit(cluster, { threshold: 'count > 1', after: '1m' });
  expect(cluster.status.late).toBe(0);
  await edit(cluster, { threshold: 'count > 2', after: '1m' });
  expect(await cluster.readReasons()).toEqual(['T firing', 'T resolved recovered']);
});

test.for([[], ['service']])(
  'min_count counts only spans with a value, and warns if it is not reached (by %j)',
  async (by) => {
    const cluster = await start({ threshold: 'avg(amount) > 100', min_count: 3, by });
    const fromMs = getNowMs(cluster);
    await send(cluster, { shop: 5 });
    await runMinute(cluster, { shop: 2 }, { values: { amount: 500 } });
    for (const { warnings } of [cluster.status, ...(await cluster.backtest(fromMs))])
      expect(warnings).toContainEqual(expect.stringContaining('min_count'));
    expect(cluster.status.state).toBe('ok');
    await send(cluster, { shop: 5 });
    await runMinute(cluster, { shop: 3 }, { values: { amount: 500 } });
    expect(cluster.status.state).toBe('firing');
    expect(cluster.status.warnings).not.toContainEqual(expect.stringContaining('min_count'));
  },
);

test('a group name that is too long is an error, but does not hide a silent group', async () => {
  const cluster = await start({ threshold: 'count < 1', by: 'model' });
  for (const model of ['small', 'x'.repeat(3_000)])
    await runMinute(cluster, { agent: 1 }, { values: { 'gen_ai.request.model': model } });
  expect(cluster.status.error).toContain('too long');
  expect(cluster.status.threshold?.groups).toMatchObject([{ group: { model: 'small' }, state: 'firing' }]);
});

test('beyond the limit of groups, an alert closes if the last evaluated group is within the threshold', async () => {
  const { alertGroupsMax } = limits;
  onTestFinished(() => void Object.assign(limits, { alertGroupsMax }));
  Object.assign(limits, { alertGroupsMax: 2 });
  const cluster = await start({ threshold: 'count > 2', by: 'service' });
  await runMinute(cluster, { a: 3, b: 1, c: 1 });
  await runMinute(cluster, { a: 1, b: 2, c: 2 });
  expect([await cluster.readReasons(), cluster.status.error]).toEqual([['T firing a', 'T resolved a recovered'], null]);
  await runMinute(cluster, { a: 3, b: 3, c: 3 });
  expect(cluster.status.error).toContain('Only 2 groups');
});

test.for([100, 165, 225, 285, 345])(
  'a backtest agrees with the rule on a job of %i s that is exported 15 s later',
  async (seconds) => {
    const cluster = await start({ threshold: 'count > 0', window: '5m', after: '1m' });
    const fromMs = getNowMs(cluster);
    const startMs = fromMs - (fromMs % minuteMs) + 10_000;
    const skipTo = async (timeMs: number): Promise<void> => {
      for (let leftMs; (leftMs = timeMs - getNowMs(cluster)) > 2_000;)
        await cluster.skip(Math.min(30_000, leftMs - 1_500));
    };
    await skipTo(startMs + (seconds + 15) * 1_000);
    await send(cluster, { batch: 1 }, { startMs, durationMs: seconds * 1_000 });
    await skipTo(startMs + 13 * minuteMs);
    const [backtest] = await cluster.backtest(fromMs);
    expect(backtest?.transitions).toHaveLength(2);
    expect(await cluster.readTransitions()).toEqual(backtest?.transitions);
  },
);
