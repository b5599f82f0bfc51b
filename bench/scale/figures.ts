/** The figures of the scale benchmark, how each may grow with the data, and the report that judges them. */
import { formatCount } from '../../src/common/format.ts';
import { formatFigure, formatTable, formatVerdict } from '../harness/table.ts';

/**
 * - `flat`: independent of the amount of data.
 * - `linear`: at most proportional to the amount of data.
 * - `max`: a limit that applies at every size.
 */
type Target = 'flat' | 'linear' | { readonly max: number };

const flatRatioMax = 1.5;
/** Allows for noise in a figure that is proportional to the data. */
const linearToleranceRatio = 1.25;

const definitions = {
  storedMiB: ['Disk usage per node, MiB', 'linear'],
  memoryMiB: ['Memory after a restart and queries, MiB', 'flat'],
  ingestMemoryMiB: ['Peak memory during ingest, MiB', 'flat'],
  idleCpuPercent: ['CPU usage when idle, % of a core', { max: 10 }],
  restartMs: ['Restart, ms', 'linear'],
  crashRestartMs: ['Restart after SIGKILL, ms', 'linear'],
  lookupP50Ms: ['Lookup p50, ms', 'flat'],
  lookupP99Ms: ['Lookup p99, ms', 'linear'],
  missP50Ms: ['Lookup of an unknown trace p50, ms', 'flat'],
  newestSearchMs: ['Search for the newest errors, ms', 'flat'],
  rareSearchMs: ['Search for a rare value, ms', 'linear'],
  scanSearchMs: ['Search that scans a column, ms', 'linear'],
  recentStatisticsMs: ['Statistics of the last minute, ms', 'flat'],
  statisticsMs: ['Statistics of all spans, ms', 'linear'],
  backupSeconds: ['Backup, s', 'linear'],
  reindexSeconds: ['Reindex, s', 'linear'],
  deletionSearchMs: ['Deletion: search, ms', 'linear'],
  purgeSeconds: ['Deletion: purge of 20 traces, s', 'linear'],
  replacementSeconds: ['Replacement, s', 'linear'],
  leaderCpuSeconds: ['  CPU time of the leader, s', 'linear'],
  newNodeCpuSeconds: ['  CPU time of the new node, s', 'linear'],
  // A new node must verify and index every entry, so it cannot do less work than a reindex.
  replacementCpuRatio: ['  their sum, relative to a reindex', { max: 2.5 }],
  newNodeMemoryMiB: ['  peak memory of the new node, MiB', 'flat'],
  exportP99Ms: ['  export p99, ms', { max: 250 }],
  busyLookupP99Ms: ['  lookup p99, ms', { max: 250 }],
  failedRequests: ['  failed requests', { max: 0 }],
  elections: ['  elections', { max: 0 }],
} as const satisfies Record<string, readonly [label: string, target: Target]>;

type FigureName = keyof typeof definitions;
export type Figures = Readonly<Partial<Record<FigureName | 'reindexCpuSeconds', number>>>;

interface StepResult {
  readonly commit: string;
  readonly figures: Figures;
}

export interface Stage {
  /** The number of spans at which the run stops to measure. */
  readonly spans: number;
  /** The results of the completed steps, by name. */
  readonly steps: Record<string, StepResult>;
}

function collectFigures({ steps }: Stage): Figures {
  const figures: Figures = Object.fromEntries(Object.values(steps).flatMap((step) => Object.entries(step.figures)));
  const { leaderCpuSeconds = Number.NaN, newNodeCpuSeconds = Number.NaN, reindexCpuSeconds = Number.NaN } = figures;
  return { ...figures, replacementCpuRatio: (leaderCpuSeconds + newNodeCpuSeconds) / reindexCpuSeconds };
}

/** A missing figure misses its target. `stages` must be in ascending order of size. */
export function judgeStages(stages: readonly Stage[]): { readonly lines: string[]; readonly isPassed: boolean } {
  const toRatios = (values: readonly number[]): number[] =>
    values.slice(1).map((value, position) => value / (values[position] ?? Number.NaN));
  const dataRatios = toRatios(stages.map(({ spans }) => spans));
  const rows = Object.entries(definitions).map(([name, [label, target]]) => {
    const values = stages.map((stage) => collectFigures(stage)[name as FigureName] ?? Number.NaN);
    if (typeof target === 'object') {
      const cells = [label, ...values.map(formatFigure), ...dataRatios.map(() => ''), `at most ${target.max}`];
      return { cells, isMet: values.every((value) => value <= target.max) };
    }
    const ratios = toRatios(values);
    const getMaxRatio = (position: number): number =>
      target === 'flat' ? flatRatioMax : linearToleranceRatio * (dataRatios[position] ?? Number.NaN);
    return {
      cells: [label, ...values.map(formatFigure), ...ratios.map(formatFigure), target],
      isMet: ratios.length > 0 && ratios.every((ratio, position) => ratio <= getMaxRatio(position)),
    };
  });
  const header = [
    'Spans',
    ...stages.map(({ spans }) => formatCount(spans)),
    ...dataRatios.map((ratio) => `ratio (${formatFigure(ratio)})`),
    'target',
    '',
  ];
  const missedCount = rows.filter(({ isMet }) => !isMet).length;
  const lines = [
    ...formatTable(
      header,
      rows.map(({ cells, isMet }) => [...cells, formatVerdict(isMet)]),
    ),
    '',
    `A flat figure may grow ${flatRatioMax} times, and a linear one ${linearToleranceRatio} times as much as the data.`,
    missedCount === 0 ? 'PASS: all targets were met.' : `FAIL: ${missedCount} of ${rows.length} targets were missed.`,
  ];
  return { lines, isPassed: missedCount === 0 };
}
