/** The rounds of the day benchmark. Each restarts the stores and sends the same requests, so its caches are equal. */
import { fetchMetric } from '../../test/support/metrics.ts';
import { logProgress } from '../harness/command-line.ts';
import { readCpuUs } from '../harness/measure.ts';
import { withRunning } from '../peers/peers.ts';
import { type ByStore, orderForRound, withMemorySampling } from '../peers/rounds.ts';
import { type Store, type StoreName, waitUntilQuiet } from '../peers/stores.ts';
import { askQuestion, runJob, type Sample } from './answers.ts';
import type { QuestionRun, RoundPlan, RunKind } from './cases.ts';

export interface RunSample extends Sample {
  readonly store: StoreName;
  readonly label: string;
  readonly kind: RunKind;
  /** Both are 0 if the store lacks the counter. */
  readonly scannedSpans: ScannedSpans;
}

interface ScannedSpans {
  readonly columns: number;
  readonly whole: number;
}

export interface DayRound {
  /** From the start of the process until it has become idle. */
  readonly warmUpCpuMs: ByStore;
  readonly sharedPeaksMiB: ByStore;
  readonly variantPeaksMiB: ByStore;
  readonly samples: readonly RunSample[];
}

export function measureRound(stores: readonly Store[], plan: RoundPlan, round: number): Promise<DayRound> {
  return withRunning(stores, async () => {
    const warmUpCpuMs: ByStore = {};
    await Promise.all(
      stores.map(async (store) => {
        await waitUntilQuiet(store);
        warmUpCpuMs[store.name] = readCpuUs(store.pid) / 1_000;
      }),
    );
    const ordered = orderForRound(stores, round);
    const nodes = ordered.filter(({ dialect }) => dialect === 'quorate');
    const shared = await withMemorySampling(ordered, () => measureRuns(ordered, plan.sharedRuns));
    const variants = await withMemorySampling(nodes, () => measureRuns(nodes, plan.variantRuns));
    return {
      warmUpCpuMs,
      sharedPeaksMiB: shared.peaksMiB,
      variantPeaksMiB: variants.peaksMiB,
      samples: [...shared.result, ...variants.result],
    };
  });
}

async function measureRuns(stores: readonly Store[], runs: readonly QuestionRun[]): Promise<RunSample[]> {
  const samples: RunSample[] = [];
  for (const { label, kind, question } of runs) {
    if (kind === 'first') logProgress(label);
    for (const store of stores) {
      const before = await fetchScannedSpans(store);
      const sample = await (typeof question === 'function' ? runJob(store, question) : askQuestion(store, question));
      const after = await fetchScannedSpans(store);
      const scannedSpans = { columns: after.columns - before.columns, whole: after.whole - before.whole };
      samples.push({ ...sample, store: store.name, label, kind, scannedSpans });
    }
  }
  return samples;
}

async function fetchScannedSpans({ dialect, url }: Store): Promise<ScannedSpans> {
  if (dialect !== 'quorate') return { columns: 0, whole: 0 };
  return {
    columns: await fetchMetric(url, 'quorate_scanned_spans_total{path="columns"}'),
    whole: await fetchMetric(url, 'quorate_scanned_spans_total{path="whole"}'),
  };
}
