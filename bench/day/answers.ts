/** Sends a question of the day benchmark to a store, and checks the answer. */
import { type AggregateResponse, getStepStartMs } from '../../src/common/aggregate-response.ts';
import { sendChecked, withClient } from '../harness/clients.ts';
import { startCpuMeter } from '../harness/measure.ts';
import { sumBy } from '../harness/statistics.ts';
import type { Dialect } from '../peers/query-cases.ts';
import { formatLastNs, type Store, tenantHeader } from '../peers/stores.ts';
import type { Job } from './jobs.ts';
import { formatGroupKey, formatStepKey } from './payments.ts';
import type { Question } from './questions.ts';

export interface Sample {
  readonly wallMs: number;
  readonly cpuMs: number;
  /** Null if the answer is complete and correct. */
  readonly failure: string | null;
}

interface Answer {
  readonly total: number;
  /** Quorate lists only its top groups. */
  readonly groups: readonly (readonly [key: string, value: number])[];
  readonly p99Ns: ReadonlyMap<string, number>;
}

interface Protocol {
  formatPath(question: Question): string;
  /** Throws if the store has marked the answer as incomplete. */
  parseAnswer(body: string, question: Question): Answer;
}

const timeout = '4m';

const protocols: Readonly<Record<Dialect, Protocol>> = {
  quorate: {
    formatPath({ query, parameters, range }) {
      const search = new URLSearchParams(`${parameters}&from=${range.fromMs}&to=${range.toMs}&timeout=${timeout}`);
      if (query !== '') search.set('q', query);
      return `/api/v1/aggregate?${search.toString()}`;
    },
    parseAnswer(body, { isTopGroup }) {
      const response = JSON.parse(body) as AggregateResponse;
      const { isComplete, warnings, total, groups, stepMs } = response;
      if (!isComplete) throw new Error(`the answer is incomplete: ${warnings.join('; ')}`);
      return {
        total: Number((isTopGroup ? groups[0] : total)?.values[0]),
        groups: groups.flatMap(({ key, values, series }): Answer['groups'] => {
          const group = formatGroupKey(key);
          if (stepMs === null) return [[group, Number(values[0])]];
          return (series?.[0] ?? []).map((value, step) => [
            formatStepKey(group, getStepStartMs(response, step)),
            Number(value),
          ]);
        }),
        p99Ns: new Map(groups.map(({ key, values }) => [key[0] ?? '', Number(values[1])])),
      };
    },
  },
  victoriaTraces: {
    formatPath({ logsql, range }) {
      if (logsql === undefined) throw new Error('the question has no LogsQL');
      const [start, end] = [new Date(range.fromMs).toISOString(), formatLastNs(range.toMs)];
      return `/select/logsql/query?${new URLSearchParams({ query: logsql, start, end, timeout }).toString()}`;
    },
    parseAnswer(body) {
      const lines = body.split('\n').filter((line) => line !== '');
      const rows = lines.map((line) => {
        const { n, p99, _time: time, ...groupFields } = JSON.parse(line) as Partial<Record<string, string>>;
        const group = Object.values(groupFields)[0] ?? '';
        return {
          key: time === undefined ? group : formatStepKey(group, Date.parse(time)),
          value: Number(n),
          p99Ns: Number(p99),
        };
      });
      return {
        total: sumBy(rows, ({ value }) => value),
        groups: rows.map(({ key, value }) => [key, value]),
        p99Ns: new Map(rows.map(({ key, p99Ns }) => [key, p99Ns])),
      };
    },
  },
};

/** Never rejects because of the response, so that one failure does not lose the other measurements. */
export async function askQuestion(store: Store, question: Question): Promise<Sample> {
  const protocol = protocols[store.dialect];
  const path = protocol.formatPath(question);
  const headers = question.tenants === undefined ? {} : { [tenantHeader]: question.tenants.join('|') };
  const [readUsedUs, startMs] = [startCpuMeter([store.pid]), performance.now()];
  const [outcome] = await Promise.allSettled([
    withClient(store.url, (client) => sendChecked(client, { path, headers })),
  ]);
  const times = { wallMs: performance.now() - startMs, cpuMs: readUsedUs() / 1_000 };
  if (outcome.status === 'rejected') return { ...times, failure: String(outcome.reason) };
  try {
    const answer = protocol.parseAnswer(String(outcome.value.body), question);
    return { ...times, failure: findMismatch(answer, question.expected) };
  } catch (error) {
    return { ...times, failure: String(error) };
  }
}

/** Like `askQuestion`. The times include the check. */
export async function runJob(store: Store, job: Job): Promise<Sample> {
  const readUsedUs = startCpuMeter([store.pid]);
  const startMs = performance.now();
  const failure = await withClient(store.url, job).then(() => null, String);
  return { wallMs: performance.now() - startMs, cpuMs: readUsedUs() / 1_000, failure };
}

/** Describes the first difference. Returns null if the answer is correct. */
function findMismatch(answer: Answer, { total, groups, p99Ns = {} }: Question['expected']): string | null {
  if (answer.total !== total) return `the answer is ${answer.total} instead of ${total}`;
  if (groups === undefined) return null;
  if (answer.groups.length === 0) return 'the answer has no groups';
  for (const [key, value] of answer.groups)
    if (value !== (groups[key] ?? 0)) return `group "${key}" has ${value} instead of ${groups[key] ?? 0}`;
  for (const [key, valueNs] of answer.p99Ns) {
    const bounds = p99Ns[key];
    if (bounds !== undefined && !(valueNs >= bounds[0] && valueNs <= bounds[1]))
      return `group "${key}" has a p99 of ${valueNs} ns instead of ${bounds.map(Math.round).join(' to ')}`;
  }
  return null;
}
