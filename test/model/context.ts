/** The state that operations and checks share during one sequence, and their assertion helpers. */
import { setTimeout as delay } from 'node:timers/promises';
import type { SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { type Configuration, hasMultipleTenants } from './configurations.ts';
import type { Client, CommandResult, Deployment, HttpResponse } from './deployment.ts';
import type { Model, Snapshot } from './model.ts';

/** An archive file in which a bit is flipped. */
export interface Corruption {
  readonly path: string;
  readonly original: Buffer;
  /** Whether the archived spans of the trace may be unreadable until the file is repaired. */
  readonly affects: (trace: string) => boolean;
}

export interface Backup {
  /** One directory for each cell. */
  readonly directories: readonly string[];
  readonly snapshot: Snapshot;
}

export interface Context {
  readonly configuration: Configuration;
  readonly deployment: Deployment;
  readonly model: Model;
  /** Each step has its own generator, so a change to one operation does not alter the draws of later steps. */
  random: SeededRandom;
  corruption: Corruption | null;
  backup: Backup | null;
  /** The spans of all backups so far. A cluster also remembers the backups that the sequence has replaced. */
  backedUpSpans: Snapshot['spans'];
  /** Whether some values were hashed with a key that the nodes no longer have. */
  hasRotatedKey: boolean;
  /** Adds a detail to the description of the current step. */
  describe(detail: string): void;
  /** Records that the sequence exercised the named scenario, for the coverage summary. */
  cover(mark: string): void;
}

/** The deployment violated a documented guarantee. */
export class Violation extends Error {}

export function check(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Violation(message);
}

/** Picks the caller of a request: either `client`, which may select any tenant, or the tenant's owner if it has one. */
export function drawCaller(
  { configuration, random }: Context,
  tenant: string,
  client: 'admin' | 'writer' = 'admin',
): { readonly client: Client; readonly tenant: string } {
  const isOwner = configuration.hasAuth && hasMultipleTenants(configuration) && random.below(2) === 0;
  return { client: isOwner ? `owner-${tenant}` : client, tenant };
}

export const formatResponse = ({ status, text }: HttpResponse): string => `${status} ${text.slice(0, 600)}`;

export function checkStatus(response: HttpResponse, expected: number, operation: string): void {
  check(response.status === expected, `${operation}: expected status ${expected}, got ${formatResponse(response)}`);
}

export function checkSuccess({ code, output }: CommandResult, operation: string): void {
  check(code === 0, `${operation} exited with ${code}: ${output}`);
}

/** Polls until `findPending` returns null. Any other result describes what has not happened yet. */
export async function waitUntil({ deployment }: Context, findPending: () => Promise<string | null>): Promise<void> {
  const deadlineMs = performance.now() + hangTimeoutMs;
  for (let pauseMs = 25; ; pauseMs = Math.min(400, 2 * pauseMs)) {
    const pending = await findPending();
    check(deployment.crashes.length === 0, deployment.crashes.join('\n'));
    if (pending === null) return;
    check(performance.now() < deadlineMs, `still true after ${hangTimeoutMs / 1_000} s: ${pending}`);
    await delay(pauseMs);
  }
}
