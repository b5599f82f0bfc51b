/**
 * A fuzzing campaign against one target. The seed fully determines the sequence of inputs; elapsed time affects only
 * where the campaign stops.
 */
import { SeededRandom } from '../support/seeded-random.ts';
import { MutationPool } from './mutation-pool.ts';
import { shrink } from './shrink.ts';
import type { Finding, Target, Verdict } from './target.ts';

export interface ReproducibleFinding extends Finding {
  readonly input: Uint8Array;
  /** The number of inputs that were checked before this one. */
  readonly inputsBefore: number;
}

export interface CampaignOptions {
  readonly seed: number;
  /** The initial contents of the mutation pool. */
  readonly corpus: readonly Uint8Array[];
  /** The campaign stops after this number of distinct kinds of finding. */
  readonly maxFindings: number;
}

/** On average, one input in this many is generated from scratch. The others are mutations of pooled inputs. */
const generateOneIn = 4;

export class Campaign {
  readonly target: Target;
  inputCount = 0;
  /** The number of inputs by outcome. */
  readonly outcomes = new Map<string, number>();
  /** The first input for each kind of finding, after shrinking. */
  readonly findings: ReproducibleFinding[] = [];
  readonly #random: SeededRandom;
  readonly #pool: MutationPool;
  readonly #maxFindings: number;

  constructor(target: Target, { seed, corpus, maxFindings }: CampaignOptions) {
    this.target = target;
    this.#maxFindings = maxFindings;
    this.#random = new SeededRandom(seed);
    this.#pool = new MutationPool(corpus);
  }

  get poolSize(): number {
    return this.#pool.size;
  }

  get isDone(): boolean {
    return this.findings.length >= this.#maxFindings;
  }

  /** Checks `count` more inputs, or fewer if the campaign finishes first. */
  run(count: number): void {
    const { stackTraceLimit } = Error;
    // Half of all inputs throw, and capturing the stack trace is most of the cost.
    Error.stackTraceLimit = 0;
    for (let remaining = count; remaining > 0 && !this.isDone; remaining -= 1) this.checkInput(this.#nextInput());
    Error.stackTraceLimit = stackTraceLimit;
  }

  /** Checks one input and records its outcome. */
  checkInput(input: Uint8Array): void {
    const { outcome, signature, finding } = checkSafely(this.target, input);
    this.outcomes.set(outcome, (this.outcomes.get(outcome) ?? 0) + 1);
    if (finding === null) {
      // Pool only accepted inputs: most mutations of a rejected input are rejected too.
      if (outcome === 'accepted') this.#pool.offer(input, signature);
    } else if (!this.findings.some(({ kind }) => kind === finding.kind)) {
      const shrunk = shrink(
        this.target,
        input,
        (candidate) => checkSafely(this.target, candidate).finding?.kind === finding.kind,
      );
      this.findings.push({
        ...finding,
        ...checkSafely(this.target, shrunk).finding,
        input: shrunk,
        inputsBefore: this.inputCount,
      });
    }
    this.inputCount += 1;
  }

  #nextInput(): Uint8Array {
    const random = this.#random;
    if (this.#pool.size === 0 || random.below(generateOneIn) === 0) return this.target.generate(random);
    return this.target.mutate(this.#pool.pick(random), this.#pool.pick(random), random);
  }
}

/** Returns the target's verdict, and converts an exception into a finding. */
function checkSafely(target: Target, input: Uint8Array): Verdict {
  try {
    return target.check(input);
  } catch (error) {
    const message = error instanceof Error ? `${error.name}: ${error.message}` : String(error);
    const detail = error instanceof Error ? (error.stack ?? message) : message;
    const kind = `threw ${message.replaceAll(/\d+/g, 'n')}`;
    return { outcome: 'finding', signature: kind, finding: { kind, detail } };
  }
}
