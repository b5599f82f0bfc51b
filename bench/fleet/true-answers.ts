/** Keeps the oracle's answers beside the loaded stores, because computing them takes minutes. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { logProgress } from '../harness/command-line.ts';
import type { Bounds } from './bounds.ts';
import type { FleetOptions } from './fleet-traffic.ts';
import type { PlannedJob } from './job.ts';
import { type Evaluation, evaluate } from './oracle.ts';

interface AnswerFile {
  readonly sourceHash: string;
  readonly answers: Record<string, Bounds>;
}

/** Evaluates the questions of the jobs. The answers are kept in the file at `path` until this benchmark's code changes. */
export function loadTrueAnswers(
  jobs: readonly PlannedJob[],
  options: FleetOptions,
  path: string,
): Map<Evaluation, Bounds> {
  const keys = new Map<Evaluation, string>();
  for (const { label, runs } of jobs)
    for (const [position, { expected }] of runs.flat().entries())
      if ('select' in expected)
        keys.set(expected, [label, position, expected.range.fromMs, expected.range.toMs].join(' '));

  const sourceHash = hashSources();
  const stored = existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as AnswerFile) : null;
  const answers = new Map(Object.entries(stored?.sourceHash === sourceHash ? stored.answers : {}));
  const missing = [...keys].filter(([, key]) => !answers.has(key)).map(([evaluation]) => evaluation);
  if (missing.length > 0) {
    logProgress('computing the true answers');
    for (const [evaluation, answer] of evaluate(missing, options)) answers.set(keys.get(evaluation) ?? '', answer);
    writeFileSync(path, JSON.stringify({ sourceHash, answers: Object.fromEntries(answers) } satisfies AnswerFile));
  }
  return new Map(
    [...keys].flatMap(([evaluation, key]) => {
      const answer = answers.get(key);
      return answer === undefined ? [] : [[evaluation, answer]];
    }),
  );
}

function hashSources(): string {
  const hash = createHash('sha256');
  for (const name of readdirSync(import.meta.dirname).sort())
    hash.update(readFileSync(join(import.meta.dirname, name)));
  return hash.digest('hex');
}
