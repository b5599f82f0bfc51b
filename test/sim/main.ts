/**
 * `make sim`: runs one seed (`SEED=n`), many fresh ones (`SEEDS=n` or `FOR=seconds`), or a planted bug (`PLANT=id`).
 * Exits with 1 if an invariant is violated, too few seeds reach a coverage mark, or the planted bug is not caught.
 */
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import {
  bluntMarks,
  type CampaignTotals,
  describeTotals,
  formatFailures,
  markShareMin,
  runCampaign,
} from './campaign.ts';
import { plantedBugs } from './plants.ts';
import { replant } from './replant.ts';
import { commandOf, shrink } from './shrink.ts';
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
    'fault-ms': { type: 'string' },
    only: { type: 'string' },
    timeline: { type: 'string' },
    plant: { type: 'string' },
    verbose: { type: 'boolean', default: false },
    'keep-going': { type: 'boolean', default: false },
    // Continues after failures, except those of these invariants. Used to find the seed that catches a planted bug.
    until: { type: 'string' },
    'no-shrink': { type: 'boolean', default: false },
  },
});

function numberOf(name: keyof typeof values): number | undefined {
  const text = values[name];
  if (text === undefined) return undefined;
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1)
    throw new Error(`--${name}: "${text}" is not a whole number from 1 on`);
  return value;
}

const nodes = numberOf('nodes');
const faultMs = numberOf('fault-ms');
/** What is not drawn from the seed. */
const fixed = {
  ...(nodes === undefined ? {} : { nodes }),
  ...(values.modes ? { modes: true as const } : {}),
  ...(faultMs === undefined ? {} : { faultMs }),
};
const shrinkLimits = { runsMax: 300, wallMsMax: 120_000 };
const progressEveryMs = 5_000;

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** One seed, with all that there is to see of it. */
async function one(seed: number): Promise<boolean> {
  const options: SimulationOptions = {
    seed,
    ...fixed,
    ...(values.only === undefined ? {} : { only: values.only.split(',') }),
  };
  const seen = { keepEvents: values.timeline !== undefined, ...(values.verbose ? { trace: print } : {}) };
  try {
    const report = await simulate({ ...options, ...seen });
    if (values.timeline !== undefined) writeFileSync(values.timeline, renderTimeline({ seed, events: report.events }));
    const faults = [...report.faults].map(([name, count]) => `${name} ${count}`).join(', ');
    print(
      `seed ${seed}: ${report.nodes} nodes, ${(report.simulatedMs / 1_000).toFixed(1)} s simulated, ${report.steps} steps, ` +
        `${report.acked} acked, ${report.unknown} unknown, ${report.reads} reads\nfaults: ${faults}\n` +
        `reached: ${[...report.marks].join(', ')}\ntrace hash ${report.traceHash}`,
    );
    return true;
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    if (values.timeline !== undefined)
      writeFileSync(values.timeline, renderTimeline({ seed, events: error.events, verdict: error.verdict }));
    await explain(options, error);
    return false;
  }
}

/** Prints a failure, and the smallest variant of it that could be found. */
async function explain(options: SimulationOptions, failure: SimulationFailure): Promise<void> {
  print(failure.message);
  if (values['no-shrink']) return;
  process.stderr.write('making it smaller...\n');
  const shrunk = await shrink(options, failure, shrinkLimits);
  print(
    `\nafter ${shrunk.runs} runs, the smallest that breaks the same rule, with ${shrunk.failure.faultNumbers.length} of ${failure.faultNumbers.length} faults:\n` +
      `  ${commandOf(shrunk.options)}\n${shrunk.failure.message}\n` +
      `every step of it: VERBOSE=1; for a trace viewer: TIMELINE=file.json`,
  );
}

async function many(): Promise<boolean> {
  const from = numberOf('from') ?? Math.floor(Math.random() * 2 ** 31);
  const seconds = numberOf('seconds');
  const seeds = numberOf('seeds') ?? Infinity;
  const jobs = numberOf('jobs') ?? Math.min(availableParallelism(), seeds);
  let toldMs = 0;
  let reportedFailures = 0;
  const progress = ({ seeds: done, simulatedMs, wallMs, failures }: CampaignTotals): void => {
    // A long campaign may be interrupted, so each failure is also reported as it happens.
    for (const { message } of failures.slice(reportedFailures)) process.stderr.write(`${message.split('\n', 1)[0]}\n`);
    reportedFailures = failures.length;
    if (wallMs - toldMs < progressEveryMs) return;
    toldMs = wallMs;
    const aim = Number.isFinite(seeds) ? `/${seeds}` : '';
    process.stderr.write(
      `${done}${aim} seeds, ${((1_000 * done) / wallMs).toFixed(2)} a second, ` +
        `${(simulatedMs / 3_600_000).toFixed(2)} simulated hours, ${failures.length} failed\n`,
    );
  };
  const until = values['keep-going'] ? [] : values.until?.split(',');
  const stop = new AbortController();
  process.once('SIGINT', () => {
    process.stderr.write('finishing the seeds under way; Ctrl-C again ends at once\n');
    stop.abort();
  });
  const totals = await runCampaign({
    from,
    ...(until !== undefined && { stopsAt: ({ invariant }) => until.includes(invariant) }),
    stop: stop.signal,
    seeds,
    jobs,
    forMs: seconds === undefined ? Infinity : 1_000 * seconds,
    progress,
    fixed,
  });
  print(describeTotals(totals, from));
  const [failed] = totals.failures;
  if (failed !== undefined) {
    if (until === undefined) await one(failed.seed);
    else print(formatFailures(totals.failures));
    return false;
  }
  const blunt = bluntMarks(totals);
  if (blunt.length > 0) print(`fewer than ${100 * markShareMin} % of the seeds reached: ${blunt.join(', ')}`);
  return blunt.length === 0;
}

/** A known bug, put back: true when it is noticed by the check that is there for it. */
async function plant(id: string): Promise<boolean> {
  const bug = plantedBugs.find((planted) => planted.id === id);
  if (bug === undefined) {
    const width = Math.max(...plantedBugs.map((each) => each.id.length));
    const list = plantedBugs.map((each) => `  ${each.id.padEnd(width)}  ${each.name}`).join('\n');
    throw new Error(`${id === '' ? '' : `There is no planted bug "${id}". `}Choose one: make sim PLANT=id\n${list}`);
  }
  const { caught, verdict, output } = await replant(bug);
  print(
    caught
      ? `${bug.name}: caught\n${verdict}`
      : `${bug.name}: NOT caught: run \`make plant-seeds ONLY=${bug.id}\`\n${output}`,
  );
  return caught;
}

async function run(): Promise<boolean> {
  if (values.plant !== undefined) return plant(values.plant);
  return values.seeds === undefined && values.seconds === undefined ? one(numberOf('seed') ?? 1) : many();
}

try {
  process.exitCode = (await run()) ? 0 : 1;
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
