/**
 * Selects the jobs of a CI run within a time budget. The result depends only on the arguments.
 *
 * Optional jobs are selected if the changed files affect them, or by rotation: in a random order that the seed
 * determines. Only the required jobs and the first job of the rotation can exceed the budget. This exception lets
 * long jobs run for some commits.
 */
import { createHash } from 'node:crypto';
import { getJobName, type Job } from './jobs.ts';
import type { Relevance } from './relevance.ts';

export interface Candidate extends Job {
  readonly isRequired: boolean;
  readonly estimatedSeconds: number;
  readonly relevance: Relevance;
}

export interface SelectedJob extends Candidate {
  readonly reason: 'required' | 'changed' | 'rotation';
}

/**
 * The share of the optional-job budget that packages, containers and interop jobs may use together. The first such job
 * may exceed it.
 */
const integrationFraction = 0.4;
/**
 * The share of the optional-job budget that is reserved for the rotation, however many deep tests the changes affect.
 */
const rotationFraction = 0.15;

/** Returns the selected jobs in order of priority, which is also the order in which they run. */
export function selectJobs(candidates: readonly Candidate[], seed: number, budgetSeconds: number): SelectedJob[] {
  const selectedJobs: SelectedJob[] = [];
  const add = (job: Candidate, reason: SelectedJob['reason'], limitSeconds: number): void => {
    if (
      selectedJobs.some((other) => getJobName(other) === getJobName(job)) ||
      sumEstimates(selectedJobs) + job.estimatedSeconds > limitSeconds
    )
      return;
    selectedJobs.push({ ...job, reason });
  };

  for (const job of candidates.filter(isRequired)) add(job, 'required', Infinity);
  const optionalSeconds = budgetSeconds - sumEstimates(selectedJobs);
  const rotation = shuffle(
    candidates.filter((job) => !isRequired(job)),
    seed,
  );
  const relevantJobs = (['direct', 'module'] as const).flatMap((level) =>
    rotation.filter((job) => job.relevance === level),
  );

  for (const job of rotation.slice(0, 1)) add(job, 'rotation', Infinity);
  for (const job of relevantJobs.filter(isIntegrationJob)) {
    const otherIntegrationJobs = selectedJobs.filter((other) => isIntegrationJob(other) && other.relevance !== 'none');
    const isWithinFraction = sumEstimates([...otherIntegrationJobs, job]) <= integrationFraction * optionalSeconds;
    if (otherIntegrationJobs.length === 0 || isWithinFraction) add(job, 'changed', budgetSeconds);
  }
  for (const job of relevantJobs.filter(isDeepJob))
    add(job, 'changed', budgetSeconds - rotationFraction * optionalSeconds);
  for (const job of rotation.filter(isIntegrationJob))
    if (!selectedJobs.some(isIntegrationJob)) add(job, 'rotation', budgetSeconds);
  for (const job of rotation.filter(isDeepJob)) add(job, 'rotation', budgetSeconds);
  return selectedJobs;
}

export const sumEstimates = (jobs: readonly Candidate[]): number =>
  jobs.reduce((total, job) => total + job.estimatedSeconds, 0);

/**
 * A pattern is `required`, `optional`, a stage, or a part of a test file's path that contains a slash, such as
 * `system/kill`.
 */
export const matchesJob = (job: Candidate, pattern: string): boolean =>
  pattern.includes('/')
    ? job.id.includes(pattern)
    : pattern === job.stage || pattern === (job.isRequired ? 'required' : 'optional');

const isRequired = (job: Candidate): boolean => job.isRequired;
const isDeepJob = ({ stage }: Job): boolean => stage === 'deep';
const isIntegrationJob = (job: Candidate): boolean => !isRequired(job) && !isDeepJob(job);

function shuffle(jobs: readonly Candidate[], seed: number): Candidate[] {
  return jobs
    .map((job) => ({ job, rank: createHash('sha256').update(`${seed} ${job.id}`).digest().readUIntBE(0, 6) }))
    .toSorted((a, b) => a.rank - b.rank)
    .map(({ job }) => job);
}
