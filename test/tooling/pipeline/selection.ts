/**
 * Selects the jobs of a CI run within a time budget. The result depends only on the arguments.
 *
 * Only the required jobs and one job chosen by the seed can exceed the budget. That job guarantees that even the longest one
 * runs for some commits.
 */
import { createHash } from 'node:crypto';
import { isPlantJob, type Job } from './jobs.ts';
import type { Relevance } from './relevance.ts';

export interface Candidate extends Job {
  readonly estimatedSeconds: number;
  readonly relevance: Relevance;
}

export interface SelectedJob extends Candidate {
  readonly reason: 'required' | 'changed' | 'rotation';
}

/**
 * The share of the optional time that the packages, containers and interop jobs may use together, if there are several.
 */
const integrationShare = 0.4;
/** The share of the optional time that changed deep tests must leave for the rotating shard. */
const rotationShare = 0.15;

/** Returns the selected jobs in order of priority, which is also the order in which they run. */
export function selectJobs(candidates: readonly Candidate[], seed: number, budgetSeconds: number): SelectedJob[] {
  const selected: SelectedJob[] = [];
  const add = (job: Candidate, reason: SelectedJob['reason'], limitSeconds: number): void => {
    if (selected.some(({ id }) => id === job.id) || sumEstimates(selected) + job.estimatedSeconds > limitSeconds)
      return;
    selected.push({ ...job, reason });
  };

  for (const job of candidates.filter(isRequired)) add(job, 'required', Infinity);
  const optionalSeconds = budgetSeconds - sumEstimates(selected);
  const rotation = shuffle(
    candidates.filter((job) => !isRequired(job)),
    seed,
  );
  const changed = (['direct', 'module'] as const).flatMap((level) => rotation.filter((job) => job.relevance === level));

  for (const job of rotation.slice(0, 1)) add(job, 'rotation', Infinity);
  for (const job of changed.filter(isPlantJob)) add(job, 'changed', budgetSeconds);
  for (const job of changed.filter(isIntegration)) {
    const others = selected.filter((other) => isIntegration(other) && other.relevance !== 'none');
    const isWithinShare = sumEstimates([...others, job]) <= integrationShare * optionalSeconds;
    if (others.length === 0 || isWithinShare) add(job, 'changed', budgetSeconds);
  }
  for (const job of changed.filter(isDeepJob)) add(job, 'changed', budgetSeconds - rotationShare * optionalSeconds);
  for (const job of rotation.filter(isIntegration))
    if (!selected.some(isIntegration)) add(job, 'rotation', budgetSeconds);
  for (const job of rotation.filter(isDeepJob)) add(job, 'rotation', budgetSeconds);
  return selected;
}

export const sumEstimates = (jobs: readonly Candidate[]): number =>
  jobs.reduce((total, job) => total + job.estimatedSeconds, 0);

const isRequired = ({ stage }: Job): boolean => stage === 'test' || stage === 'browser';
const isDeepJob = ({ stage }: Job): boolean => stage === 'deep';
const isIntegration = (job: Job): boolean => !isRequired(job) && !isDeepJob(job);

function shuffle(jobs: readonly Candidate[], seed: number): Candidate[] {
  return jobs
    .map((job) => ({ job, rank: createHash('sha256').update(`${seed} ${job.id}`).digest().readUIntBE(0, 6) }))
    .toSorted((a, b) => a.rank - b.rank)
    .map(({ job }) => job);
}
