/**
 * What the fleet benchmark asks a store, and how it checks the answer.
 *
 * - A *job* is something that people do, such as opening a trace. It has three *runs*, with other values or ranges.
 * - A *question* is one request of a run, in the dialect of each store. Its *answer* is a number: a count, a sum or a
 *   checksum.
 * - A *turn* has the values that distinguish a question from the others of its job.
 */
import type { Dialect } from '../peers/query-cases.ts';
import type { TimeRange } from '../peers/workload.ts';
import type { Bounds } from './bounds.ts';
import { getItem, repeat } from './fleet-random.ts';
import type { FleetTruth, TraceSample } from './fleet-truth.ts';
import type { Evaluation } from './oracle.ts';
import { edgeService } from './topology.ts';

/** A store, or a gateway in front of it. */
export interface Endpoint {
  readonly url: string;
  /** The `HOST:PORT` address for gRPC. Null for VictoriaTraces. */
  readonly grpc: string | null;
  readonly program: string;
}

/** Rejects if the request fails, or if the store marks the answer as incomplete. */
export type Ask = (endpoint: Endpoint) => Promise<number>;

/** Lacks the dialects that have no equivalent. */
export type Requests = Partial<Record<Dialect, Ask>>;

export interface Question extends Requests {
  readonly expected: Bounds | Evaluation;
  /** Whether it is too short to measure alone. A run then has 25 questions, and reports their mean. */
  readonly isBrief?: boolean;
}

export interface Turn {
  /** From 0. */
  readonly run: number;
  /** Has all spans of the truth. Its end differs in every turn, so that no store can cache a whole response. */
  readonly range: TimeRange;
  /** A trace whose user has fewer than ten. */
  readonly sample: TraceSample;
  /** One of the three busiest services behind the edge. */
  readonly busyService: string;
  /** A service with an average number of spans. */
  readonly typicalService: string;
}

/** By label, in the order in which they run. */
export type Jobs = Readonly<Record<string, (turn: Turn) => Question>>;

export interface PlannedJob {
  readonly label: string;
  readonly runs: readonly (readonly Question[])[];
}

const runsPerJob = 3;
const briefQuestionsPerRun = 25;
/** Not a whole number of seconds, so that ranges end within a second, as "now" does. */
const rangeStepMs = 1_001;
/** A prime, so that consecutive samples are far apart, and repeat as late as possible. */
const sampleStride = 37;
const typicalServiceRank = 20;

export const getTruthRange = ({ from, to }: FleetTruth): TimeRange => ({
  fromMs: Date.parse(from),
  toMs: Date.parse(to),
});

/** Every store and every round gets the same questions. Filter the result, so that a selection does not change them. */
export function planJobs(jobs: Jobs, truth: FleetTruth): PlannedJob[] {
  const { fromMs, toMs } = getTruthRange(truth);
  const samples = truth.samples.filter(({ userTraces }) => userTraces < 10);
  const services = Object.entries(truth.spansByService)
    .filter(([name]) => name !== edgeService)
    .sort(([, a], [, b]) => b - a)
    .map(([name]) => name);
  let turnCount = 0;
  const createTurn = (run: number): Turn => {
    turnCount += 1;
    return {
      run,
      range: { fromMs, toMs: toMs + rangeStepMs * turnCount },
      sample: getItem(samples, (turnCount * sampleStride) % samples.length),
      busyService: getItem(services, run),
      typicalService: getItem(services, typicalServiceRank + run),
    };
  };
  return Object.entries(jobs).map(([label, createQuestion]) => ({
    label,
    runs: repeat(runsPerJob, (run) => {
      const first = createQuestion(createTurn(run));
      const moreCount = first.isBrief === true ? briefQuestionsPerRun - 1 : 0;
      return [first, ...repeat(moreCount, () => createQuestion(createTurn(run)))];
    }),
  }));
}
