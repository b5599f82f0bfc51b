/**
 * The on-call jobs of the day benchmark: the requests behind the pages that are opened during an incident. Each checks
 * its answer, and throws if it is wrong or incomplete.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import type { AlertBacktest } from '../../src/common/alert-types.ts';
import type { ChangesResponse } from '../../src/common/api-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { fetchJson, postJson, sendChecked } from '../harness/clients.ts';
import { sum, sumBy } from '../harness/statistics.ts';
import type { DayTruth } from './traffic.ts';

type Client = Parameters<typeof fetchJson>[0];
export type Job = (client: Client) => Promise<void>;

const withoutLedger = '{service:billing} !{service:ledger}';
const merchant = 'm0';
const timeout = '4m';
const pageSize = 50;
const changesPollMs = 200;
const changesTimeoutMs = 10 * minuteMs;

function check(what: string, actual: unknown, expected: unknown): void {
  if (actual !== expected) throw new Error(`${what}: ${String(actual)} instead of ${String(expected)}`);
}

/** Change detection is last, because it keeps running in the background. */
export function listJobs(truth: DayTruth): Record<string, Job> {
  const { range, paymentsWithoutLedger, spansByService, slowService } = truth;
  const toPath = (route: string, parameters: Record<string, string | number | null>): string => {
    const all = Object.entries({ from: range.fromMs, to: range.toMs, timeout, ...parameters });
    const pairs = all.flatMap(([name, value]): [string, string][] => (value === null ? [] : [[name, String(value)]]));
    return `/api/v1/${route}?${new URLSearchParams(pairs).toString()}`;
  };
  return {
    async 'job: exceptions'(client) {
      const path = toPath('aggregate', { q: 'exception.type=* or exception.message=*', step: '24m', limit: 1_000 });
      const keys = '&by=service&by=exception.type&by=exception.message';
      const { total, isComplete } = await fetchJson<AggregateResponse>(client, path + keys);
      check('complete', isComplete, true);
      check('spans with an exception', total.spans, truth.spansWithException);
    },
    async 'job: list without ledger'(client) {
      const traceIds = new Set<string>();
      let page: Pick<ApiResponse<'searchTraces'>, 'next' | 'truncated'> | null = null;
      // As in the web UI, only a page that follows a truncated one is a long query.
      for (let pageCount = 0; page?.next !== null && pageCount < paymentsWithoutLedger + 2; pageCount += 1) {
        const paging = { after: page?.next ?? null, timeout: page?.truncated === true ? timeout : null };
        const path = toPath('traces', { q: withoutLedger, limit: pageSize, ...paging });
        const response: ApiResponse<'searchTraces'> = await fetchJson(client, path);
        for (const { traceId } of response.traces) traceIds.add(traceId);
        page = response;
      }
      check('next page', page?.next, null);
      check('traces', traceIds.size, paymentsWithoutLedger);
    },
    async 'job: service map'(client) {
      const { edges } = await fetchJson<ApiResponse<'getServiceMap'>>(client, toPath('map', { timeout: null }));
      for (const [caller, callee] of [
        ['till', 'billing'],
        ['billing', 'ledger'],
      ] as const) {
        const edge = edges.find(({ from, to }) => from === caller && to === callee);
        check(`calls to ${callee}`, edge?.calls, spansByService[callee] ?? 0);
      }
    },
    async 'job: slowest requests'(client) {
      const q = `service:${JSON.stringify(slowService.name)}`;
      const path = toPath('traces', { q, order: 'longest', limit: pageSize, matching: 1 });
      const { traces, truncated } = await fetchJson<ApiResponse<'searchTraces'>>(client, path);
      check('truncated', truncated, false);
      check('longest span', Number(traces[0]?.matching?.[0]?.durationNs), slowService.longestNs);
    },
    async 'job: export of a merchant'(client) {
      const path = toPath('export/spans', { q: `payment.merchant=${merchant}`, format: 'csv', timeout: null });
      const { body } = await sendChecked(client, { path: `${path}&column=start&column=order.id&column=payment.cents` });
      const rows = String(body)
        .trim()
        .split(/\r?\n/)
        .slice(1)
        .map((line) => line.split(','));
      const hours = Object.entries(truth.revenueByMerchantAndHour).filter(([key]) => key.startsWith(`${merchant} at `));
      check(
        'ordered',
        rows.every(([start = ''], row) => start >= (rows[row - 1]?.[0] ?? '')),
        true,
      );
      check(
        'cents',
        sumBy(rows, (row) => Number(row[2])),
        sum(hours.map(([, cents]) => cents)),
      );
    },
    async 'job: ledger backtest'(client) {
      // A trace rule covers the times of arrival.
      const rules = JSON.stringify({ rules: [{ alert: 'NoLedger', query: withoutLedger, after: '10s' }] });
      const { body } = await postJson(client, toPath('alerts/test', { to: 'now' }), { rules });
      const [result] = (JSON.parse(String(body)) as { readonly rules: readonly AlertBacktest[] }).rules;
      check('skipped', result?.skipped.join('; '), '');
      check('firings', result?.fired, paymentsWithoutLedger);
      // A resent span is a trigger too.
      check('all payments examined', (result?.examined ?? 0) >= (spansByService['billing'] ?? 0), true);
    },
    async 'job: change detection'(client) {
      for (let waitedMs = 0; waitedMs < changesTimeoutMs; waitedMs += changesPollMs) {
        const { isReading, looked } = await fetchJson<ChangesResponse>(client, '/api/v1/changes');
        if (!isReading) return check('has an analyzed range', looked !== null, true);
        await sleep(changesPollMs);
      }
      throw new Error('change detection has not caught up');
    },
  };
}
