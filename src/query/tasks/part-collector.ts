/** The interface between a task that selects spans, and the operators that reduce them to a partial result. */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import type { Vector } from '../vector/operators.ts';
import type { Part } from '../vector/part.ts';
import type { PartSteps } from '../vector/step-bounds.ts';
import { bitwiseOr, minimum } from '../vector/vector-constants.ts';
import type { Verdicts } from '../vector/verdicts.ts';

export interface PartSelection {
  readonly part: Part;
  /** Selects spans that match and start in the time range. */
  readonly mask: Vector;
  readonly steps: PartSteps;
}

/** Reduces the parts of one task. The task frees the scratch memory that a call has allocated. */
export interface PartCollector<Output> {
  /** An estimate of the size of the output so far. */
  readonly memoryBytes: number;
  /** Returns the selected spans that must go to `addSpan`. Removes them from the mask, and any others that do not count. */
  findWholeSpans?(part: Part, mask: Vector): WaitingJob<Verdicts>;
  readonly addSpan?: SpanVisitor;
  /** The mask selects at least one span. */
  add(selection: PartSelection): WaitingJob<void>;
  /** The result must not refer to the kernel. */
  finish(): WaitingJob<Output>;
}

/** Gives the selected slots without a step its negative number. */
export function applySteps({ kernel: { op }, slotCount }: Part, mask: Vector, steps: PartSteps): void {
  if (steps.kind === 'common' && steps.step >= 0) return;
  const limits = op.createVector(steps.kind === 'common' ? steps.step : 0, slotCount);
  if (steps.kind === 'by-slot') op.combine(limits, steps.steps, slotCount, minimum);
  op.combine(mask, limits, slotCount, bitwiseOr);
}
