/**
 * The `fleet` section, which is the headline benchmark: loads the traffic of a Kubernetes fleet into each store, and
 * then measures and checks the same jobs on each, with a restart before every round.
 */
import { join } from 'node:path';
import { hourMs } from '../../src/common/units.ts';
import { exitWithUsageError, logProgress } from '../harness/command-line.ts';
import { toPackagedProgram } from '../harness/package.ts';
import { prepareLoadedStores, type StoreResult, type Traffic } from '../peers/loaded-stores.ts';
import type { PeersOptions, PeersSettings } from '../peers/peers.ts';
import { orderForRound } from '../peers/rounds.ts';
import type { OtlpExport, Store } from '../peers/stores.ts';
import { atLeast } from './bounds.ts';
import { defineClientJobs } from './client-jobs.ts';
import { defineEverydayJobs } from './everyday-jobs.ts';
import { generateFleetExports } from './fleet-exports.ts';
import { type JobPlan, measureSession, type Route, type Session } from './fleet-rounds.ts';
import { defaultFleetRangeMs, type FleetOptions, FleetTraffic } from './fleet-traffic.ts';
import { type FleetTruth, FleetTruthBuilder } from './fleet-truth.ts';
import { defineFurtherJobs } from './further-jobs.ts';
import { getTruthRange, type PlannedJob, planJobs } from './job.ts';
import { computeLiveTruth, type LiveSession, measureLiveSessions } from './live.ts';
import { loadTrueAnswers } from './true-answers.ts';

export const fleetParts = ['everyday', 'further', 'clients', 'gateway', 'live'] as const;
export type FleetPart = (typeof fleetParts)[number];

export interface FleetSettings extends Omit<PeersSettings, 'recording'> {
  readonly seed: number;
  /** Whether this checkout gets a new copy of the baseline's store, instead of loading its own. */
  readonly isBaselineCopied: boolean;
}

export type PartResult =
  | { readonly part: Exclude<FleetPart, 'live'>; readonly sessions: readonly Session[] }
  | { readonly part: 'live'; readonly sessions: readonly LiveSession[] };

export interface FleetResult {
  readonly seed: number;
  readonly spans: number;
  readonly bytesPerSpan: number;
  readonly rounds: number;
  readonly stores: readonly StoreResult[];
  readonly parts: readonly PartResult[];
}

/** Increase this after changing the traffic or `FleetTruth`, so that older stores are not reused. */
const trafficVersion = 1;

/** Calls `onPart` as soon as a part has finished, so that a later failure or an interruption need not lose it. */
export async function measureFleet(
  { parts, programs, queryFilter, seed, isBaselineCopied }: FleetSettings,
  options: PeersOptions & { readonly seconds: number },
  onPart: (result: PartResult) => void,
): Promise<FleetResult> {
  const { spans: spanCount, rounds, temporaryDirectory, persistentDirectory = temporaryDirectory } = options;
  const directory = join(persistentDirectory, `quorate-fleet-v${trafficVersion}-seed${seed}-${spanCount}`);
  const createOptions = (toMs: number): FleetOptions => ({ seed, spanCount, toMs, rangeMs: defaultFleetRangeMs });
  const { truth, otlpBytesPerSpan, stores, storeResults } = await prepareLoadedStores<FleetTruth>({
    directory,
    temporaryDirectory,
    programs,
    executables: packageCheckouts(programs, temporaryDirectory),
    isBaselineCopied,
    createTraffic: (earlier) =>
      createTraffic(
        createOptions(earlier === undefined ? hourMs * Math.floor(Date.now() / hourMs) : getTruthRange(earlier).toMs),
      ),
  });

  const fleet = createOptions(getTruthRange(truth).toMs);
  const filters = queryFilter.split('|');
  const selections = fleetParts
    .filter((part) => parts.includes(part))
    .map((part) => ({
      part,
      jobs: planPart(part, truth, fleet).filter(({ label }) => filters.some((filter) => label.includes(filter))),
    }))
    .filter(({ jobs }) => jobs.length > 0);
  if (selections.length === 0) exitWithUsageError(`--queries: no selected job has "${queryFilter}" in its label.`);
  const allJobs = selections.flatMap(({ jobs }) => jobs);
  const trueAnswers = loadTrueAnswers(allJobs, fleet, join(directory, 'answers.json'));
  const getBounds: JobPlan['getBounds'] = ({ expected }) => {
    const bounds = 'select' in expected ? trueAnswers.get(expected) : expected;
    if (bounds === undefined) throw new Error('the question has not been evaluated');
    return bounds;
  };

  const measurePart = async (part: FleetPart, jobs: readonly PlannedJob[]): Promise<PartResult> => {
    if (part !== 'live') return { part, sessions: await measureRounds(part, stores, { jobs, getBounds }, rounds) };
    const plan: JobPlan = { jobs, getBounds: (question) => atLeast(getBounds(question).min) };
    const sessions: LiveSession[] = [];
    for (const store of stores) sessions.push(...(await measureLiveSessions(store, plan, { ...options, fleet })));
    return { part, sessions };
  };
  const results: PartResult[] = [];
  for (const { part, jobs } of selections) {
    const result = await measurePart(part, jobs);
    onPart(result);
    results.push(result);
  }
  return { seed, spans: truth.spans, bytesPerSpan: otlpBytesPerSpan, rounds, stores: storeResults, parts: results };
}

/** First runs include the compilation of the code, which takes longer for the sources than for a package. */
function packageCheckouts(programs: PeersSettings['programs'], directory: string): PeersSettings['programs'] {
  const { Quorate: program, baseline } = programs;
  return {
    ...programs,
    ...(program !== undefined && { Quorate: toPackagedProgram(program, directory) }),
    ...(baseline !== undefined && { baseline: toPackagedProgram(baseline, directory) }),
  };
}

function createTraffic(options: FleetOptions): Traffic<FleetTruth> {
  const builder = new FleetTruthBuilder(options);
  let otlpBytes = 0;
  function* generateExports(): Generator<OtlpExport, void, void> {
    for (const { body } of generateFleetExports(new FleetTraffic(options), (trace) => builder.add(trace))) {
      otlpBytes += body.length;
      yield { signal: 'traces', body };
    }
  }
  return {
    exports: generateExports(),
    describe() {
      const truth = builder.build();
      return { truth, otlpBytesPerSpan: otlpBytes / truth.spans };
    },
  };
}

function planPart(part: FleetPart, truth: FleetTruth, fleet: FleetOptions): PlannedJob[] {
  switch (part) {
    case 'everyday':
    case 'gateway':
      return planJobs(defineEverydayJobs(truth), truth);
    case 'further':
      return planJobs(defineFurtherJobs(fleet), truth);
    case 'clients':
      return planJobs(defineClientJobs(truth), truth);
    case 'live': {
      const liveTruth = computeLiveTruth(fleet);
      return planJobs(defineEverydayJobs(liveTruth), liveTruth);
    }
  }
}

async function measureRounds(
  part: FleetPart,
  stores: readonly Store[],
  plan: JobPlan,
  rounds: number,
): Promise<Session[]> {
  const route: Route = part === 'gateway' ? 'gateway' : 'direct';
  const sessions: Session[] = [];
  for (let round = 0; round < rounds; round += 1)
    for (const store of orderForRound(stores, round)) {
      logProgress(`${part}: ${store.name}, round ${round + 1} of ${rounds}`);
      sessions.push(await measureSession(store, plan, route));
    }
  return sessions;
}
