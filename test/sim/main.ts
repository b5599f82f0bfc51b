/**
 * `make sim`: runs one seed (`SEED=n`), many fresh ones (`SEEDS=n` or `FOR=seconds`), or a planted bug (`PLANT=id`).
 * Exits with 1 if an invariant is violated, too few seeds reach a coverage mark, or the planted bug is not caught.
 */
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import {
  findRareMarks,
  type CampaignTotals,
  describeTotals,
  formatFailures,
  minCoverageShare,
  runCampaign,
} from './campaign.ts';
import { parseFeatures } from './features.ts';
import { plantedBugs } from './plants.ts';
import { runPlantedBug } from './run-planted-bug.ts';
import { formatCommand, shrink } from './shrink.ts';
import { simulate, SimulationFailure, type SimulationOptions } from './simulation.ts';
import { renderTimeline } from './timeline.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    seconds: { type: 'string' },
    from: { type: 'string' },
    jobs: { type: 'string' },
    nodes: { type: 'string' },
    modes: { type: 'boolean', default: false },
    features: { type: 'string' },
    'fault-ms': { type: 'string' },
    only: { type: 'string' },
    timeline: { type: 'string' },
    plant: { type: 'string' },
    verbose: { type: 'boolean', default: false },
    'keep-going': { type: 'boolean', default: false },
    // Continues after failures, unless one violates a listed invariant. Used to find the seed that catches a planted
    // bug.
    until: { type: 'string' },
    'no-shrink': { type: 'boolean', default: false },
  },
});

function getPositiveInteger(name: keyof typeof values): number | undefined {
  const text = values[name];
  if (text === undefined) return undefined;
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1) throw new Error(`--${name}: "${text}" is not a positive integer`);
  return value;
}

const nodes = getPositiveInteger('nodes');
const faultMs = getPositiveInteger('fault-ms');
/** Options that are fixed rather than drawn from the seed. */
const fixedOptions = {
  ...(nodes === undefined ? {} : { nodes }),
  ...(values.modes ? { modes: true as const } : {}),
  ...(values.features === undefined ? {} : { features: parseFeatures(values.features) }),
  ...(faultMs === undefined ? {} : { faultMs }),
};
const shrinkLimits = { maxRuns: 300, maxWallMs: 120_000 };
const progressIntervalMs = 5_000;

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Runs one seed, and prints its full report. Returns whether it passed. */
async function runOneSeed(seed: number): Promise<boolean> {
  const options: SimulationOptions = {
    seed,
    ...fixedOptions,
    ...(values.only === undefined ? {} : { only: values.only.split(',') }),
  };
  const outputOptions = { keepEvents: values.timeline !== undefined, ...(values.verbose ? { trace: print } : {}) };
  try {
    const report = await simulate({ ...options, ...outputOptions });
    if (values.timeline !== undefined) writeFileSync(values.timeline, renderTimeline({ seed, events: report.events }));
    const faults = [...report.faults].map(([name, count]) => `${name} ${count}`).join(', ');
    print(
      `seed ${seed}: ${report.nodes} nodes, format level ${report.formatLevel}, ${(report.simulatedMs / 1_000).toFixed(1)} s simulated, ${report.steps} steps, ` +
        `${report.acked} acked, ${report.unknown} unknown, ${report.reads} reads\nfaults: ${faults}\n` +
        `coverage: ${[...report.marks].join(', ')}\ntrace hash ${report.traceHash}`,
    );
    return true;
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    if (values.timeline !== undefined)
      writeFileSync(values.timeline, renderTimeline({ seed, events: error.events, verdict: error.verdict }));
    await reportFailure(options, error);
    return false;
  }
}

/** Prints a failure, and the smallest variant of it that shrinking finds. */
async function reportFailure(options: SimulationOptions, failure: SimulationFailure): Promise<void> {
  print(failure.message);
  if (values['no-shrink']) return;
  process.stderr.write('shrinking the failure...\n');
  const shrunk = await shrink(options, failure, shrinkLimits);
  print(
    `\nsmallest case that violates the same invariant after ${shrunk.runs} runs (${shrunk.failure.faultIds.length} of ${failure.faultIds.length} faults):\n` +
      `  ${formatCommand(shrunk.options)}\n${shrunk.failure.message}\n` +
      `add VERBOSE=1 to print every event, or TIMELINE=file.json to write a timeline for a trace viewer`,
  );
}

async function runManySeeds(): Promise<boolean> {
  const from = getPositiveInteger('from') ?? Math.floor(Math.random() * 2 ** 31);
  const seconds = getPositiveInteger('seconds');
  const seeds = getPositiveInteger('seeds') ?? Infinity;
  const jobs = getPositiveInteger('jobs') ?? Math.min(availableParallelism(), seeds);
  let lastProgressMs = 0;
  let reportedFailures = 0;
  const onProgress = ({ seeds: done, simulatedMs, wallMs, failures }: CampaignTotals): void => {
    // A long campaign may be interrupted, so each failure is also reported as it happens.
    for (const { message } of failures.slice(reportedFailures)) process.stderr.write(`${message.split('\n', 1)[0]}\n`);
    reportedFailures = failures.length;
    if (wallMs - lastProgressMs < progressIntervalMs) return;
    lastProgressMs = wallMs;
    const totalSuffix = Number.isFinite(seeds) ? `/${seeds}` : '';
    process.stderr.write(
      `${done}${totalSuffix} seeds, ${((1_000 * done) / wallMs).toFixed(2)} seeds/s, ` +
        `${(simulatedMs / 3_600_000).toFixed(2)} simulated hours, ${failures.length} failed\n`,
    );
  };
  const stopInvariants = values['keep-going'] ? [] : values.until?.split(',');
  const controller = new AbortController();
  process.once('SIGINT', () => {
    process.stderr.write('waiting for running seeds to finish; press Ctrl-C again to exit immediately\n');
    controller.abort();
  });
  const totals = await runCampaign({
    from,
    ...(stopInvariants !== undefined && { shouldStop: ({ invariant }) => stopInvariants.includes(invariant) }),
    signal: controller.signal,
    seeds,
    jobs,
    maxDurationMs: seconds === undefined ? Infinity : 1_000 * seconds,
    onProgress,
    fixedOptions,
  });
  print(describeTotals(totals, from));
  const [failed] = totals.failures;
  if (failed !== undefined) {
    if (stopInvariants === undefined) await runOneSeed(failed.seed);
    else print(formatFailures(totals.failures));
    return false;
  }
  const rareMarks = findRareMarks(totals, fixedOptions);
  if (rareMarks.length > 0)
    print(`coverage marks reached by fewer than ${100 * minCoverageShare}% of seeds: ${rareMarks.join(', ')}`);
  return rareMarks.length === 0;
}

/** Runs a planted bug. Returns whether an expected invariant catches it. */
async function checkPlantedBug(id: string): Promise<boolean> {
  const bug = plantedBugs.find((planted) => planted.id === id);
  if (bug === undefined) {
    const width = Math.max(...plantedBugs.map((planted) => planted.id.length));
    const list = plantedBugs.map((planted) => `  ${planted.id.padEnd(width)}  ${planted.name}`).join('\n');
    throw new Error(`${id === '' ? '' : `Unknown planted bug "${id}". `}Choose one: make sim PLANT=id\n${list}`);
  }
  const { caught, verdict, formatLevel, output } = await runPlantedBug(bug);
  print(
    caught
      ? `${bug.name}: caught at format level ${formatLevel}\n${verdict}`
      : `${bug.name}: NOT caught: run \`make plant-seeds ONLY=${bug.id}\`\n${output}`,
  );
  return caught;
}

async function run(): Promise<boolean> {
  if (values.plant !== undefined) return checkPlantedBug(values.plant);
  return values.seeds === undefined && values.seconds === undefined
    ? runOneSeed(getPositiveInteger('seed') ?? 1)
    : runManySeeds();
}

try {
  process.exitCode = (await run()) ? 0 : 1;
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
