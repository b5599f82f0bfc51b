/**
 * `make bench-scale`: loads three nodes to each of several sizes, measures them at each size, and judges how the
 * figures grow. Progress is saved after every step, so the same command continues a run that was interrupted.
 */
import { mkdirSync, readdirSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { formatCount } from '../../src/common/format.ts';
import { hourMs, MiB } from '../../src/common/units.ts';
import { exitWithUsageError, logProgress, parsePositiveInteger } from '../harness/command-line.ts';
import { getCommit, getMachineInfo } from '../harness/measure.ts';
import { Checkpoint, type RunState } from './checkpoint.ts';
import { Dataset, minSpans, spansPerMs } from './dataset.ts';
import { judgeStages, type Stage } from './figures.ts';
import * as operations from './operations.ts';
import { measureLookups, measureSearches, measureStatistics } from './queries.ts';
import { ScaleCluster } from './scale-cluster.ts';
import type { Step } from './step.ts';

const steps: Readonly<Record<string, Step>> = {
  load: operations.loadSpans,
  restart: operations.measureRestarts,
  lookup: measureLookups,
  search: measureSearches,
  statistics: measureStatistics,
  resources: operations.measureResources,
  backup: operations.measureBackup,
  reindex: operations.measureReindex,
  deletion: operations.measureDeletion,
  replacement: operations.measureReplacement,
};

/** Three packed copies with their indexes, and a backup, which is not packed. */
const diskBytesPerSpan = 3 * 30 + 75;
/** The ballast files, and the entries that are waiting to be packed. */
const fixedDiskBytes = 1_024 * MiB;

const { values } = parseArgs({
  options: {
    spans: { type: 'string', default: '30000000,300000000' },
    dir: { type: 'string', default: join(tmpdir(), 'quorate-scale') },
    'disk-percent': { type: 'string', default: '50' },
    help: { type: 'boolean', default: false },
  },
});
if (values.help) {
  console.log(`make bench-scale, or node bench/scale/main.ts with:
  --spans 30e6,300e6   the sizes at which to measure, in ascending order
  --dir DIR            the directory for the data and the progress, which is kept (default: ${values.dir})
  --disk-percent 50    the share of the free disk space that the run may use; larger sizes are reduced to fit`);
  process.exit(0);
}
const directory = resolve(values.dir);
const diskPercent = parsePositiveInteger(values, 'disk-percent');
if (diskPercent > 100) exitWithUsageError(`--disk-percent must be at most 100, not ${diskPercent}.`);
const requestedSpans = values.spans.split(',').map(Number);
const isAscending = (sizes: readonly number[]): boolean =>
  sizes.length >= 2 && sizes.every((size, n) => Number.isSafeInteger(size) && size > (sizes[n - 1] ?? minSpans));
if (!isAscending(requestedSpans))
  exitWithUsageError(`--spans must list at least two ascending sizes above ${minSpans}, not ${values.spans}.`);

function planRun(): RunState {
  if (readdirSync(directory).length > 0)
    exitWithUsageError(`${directory} is not empty, and contains no run to resume.`);
  const { bavail, bsize } = statfsSync(directory);
  const maxSpans = 1e5 * Math.floor(((bavail * bsize * diskPercent) / 100 - fixedDiskBytes) / diskBytesPerSpan / 1e5);
  const sizes = requestedSpans.map((spans) => Math.min(spans, maxSpans));
  if (!isAscending(sizes))
    exitWithUsageError(
      `Only ${Math.max(0, maxSpans)} spans fit into ${diskPercent}% of the free disk space: lower --spans.`,
    );
  return {
    requestedSpans,
    stages: sizes.map((spans) => ({ spans, steps: {} })),
    // No span is in the future, however fast the load is.
    startMs: hourMs * Math.floor((Date.now() - Math.max(...sizes) / spansPerMs) / hourMs),
    nextExport: 0,
    resentExports: 0,
  };
}

mkdirSync(directory, { recursive: true });
const checkpoint = new Checkpoint(directory, planRun);
const { state } = checkpoint;
if (state.requestedSpans.join() !== requestedSpans.join())
  exitWithUsageError(
    `${directory} contains a run with --spans ${state.requestedSpans.join()}: pass these sizes, or delete it.`,
  );
const largestSpans = state.stages.at(-1)?.spans ?? 0;
const capNotes =
  largestSpans === requestedSpans.at(-1)
    ? []
    : [`The largest size was reduced to ${formatCount(largestSpans)} spans to fit on the disk.`];
for (const note of capNotes) logProgress(note);

const remaining = state.stages.flatMap((stage) =>
  Object.entries(steps).flatMap(([name, step]) => (name in stage.steps ? [] : [{ stage, name, step }])),
);
if (remaining.length > 0) {
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));
  const commit = getCommit();
  const dataset = new Dataset(checkpoint);
  logProgress(`${checkpoint.isResumed ? 'continuing the run' : 'starting a run'} in ${directory}`);
  const cluster = await ScaleCluster.start(directory);
  try {
    let failedStage: Stage | null = null;
    for (const { stage, name, step } of remaining) {
      // A step cannot be retried once the store has grown, but the other steps at its size can still run.
      if (!('load' in stage.steps || name === 'load') || (failedStage ?? stage) !== stage) break;
      await cluster.local.startAll();
      await cluster.settle();
      logProgress(`${formatCount(stage.spans)} spans: ${name}`);
      try {
        stage.steps[name] = { commit, figures: await step({ directory, cluster, dataset, state, stage }) };
        checkpoint.save();
      } catch (error) {
        failedStage = stage;
        console.error(`The ${name} step failed. Run the command again to retry it.`, error);
      }
    }
  } finally {
    await cluster.stop();
  }
}

const { cpus, cpuModel, memoryMiB, fileSystem } = getMachineInfo(directory);
const commits = new Set(state.stages.flatMap((stage) => Object.values(stage.steps).map(({ commit }) => commit)));
const { lines, isPassed } = judgeStages(state.stages);
console.log(
  `Three nodes on ${cpus} CPUs (${cpuModel}), ${memoryMiB} MiB, ${fileSystem}; commit ${[...commits].join(', ')}`,
);
console.log([...capNotes, '', ...lines].join('\n'));
logProgress(`delete ${directory} to free the disk space, or to start a new run`);
process.exitCode = isPassed ? 0 : 1;
