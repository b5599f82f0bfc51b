/** Three-valued logic (Kleene's) on all slots of a part at once. */
import type { Kernel } from './kernel.ts';
import type { Vector } from './operators.ts';
import { maximum, maybe, minimum, mixed, no, rejected, yes } from './vector-constants.ts';

/** One verdict for all slots, or a vector with one for each. Operations may overwrite their operands. */
export type Verdicts = CommonVerdict | Vector;
export type CommonVerdict = 'no' | 'maybe' | 'yes';

interface Slots {
  readonly kernel: Kernel;
  readonly slotCount: number;
}

export const verdictNumbers = { no, maybe, yes } as const;
const verdictNames = ['no', 'maybe', 'yes'] as const;

export const toCommonVerdict = (verdict: number): CommonVerdict => verdictNames[verdict] as CommonVerdict;

/** Returns the common verdict of a vector, if there is one. */
export function simplifyVerdicts({ kernel, slotCount }: Slots, vector: Vector): Verdicts {
  const common = kernel.op.findCommon(vector, slotCount);
  return common === mixed ? vector : toCommonVerdict(common);
}

export const toVerdictVector = ({ kernel, slotCount }: Slots, verdicts: Verdicts): Vector =>
  typeof verdicts === 'string' ? kernel.op.createVector(verdictNumbers[verdicts], slotCount) : verdicts;

export function combineVerdicts(slots: Slots, left: Verdicts, right: Verdicts, operator: 'and' | 'or'): Verdicts {
  const identity = operator === 'and' ? 'yes' : 'no';
  const decisive = operator === 'and' ? 'no' : 'yes';
  if (left === identity || right === decisive) return right;
  if (right === identity || left === decisive) return left;
  const vector = toVerdictVector(slots, left);
  slots.kernel.op.combine(
    vector,
    toVerdictVector(slots, right),
    slots.slotCount,
    operator === 'and' ? minimum : maximum,
  );
  return simplifyVerdicts(slots, vector);
}

export function negateVerdicts({ kernel, slotCount }: Slots, verdicts: Verdicts): Verdicts {
  if (typeof verdicts !== 'string') return kernel.op.negate(verdicts, slotCount);
  return toCommonVerdict(yes - verdictNumbers[verdicts]);
}

/** Returns a mask of the slots whose verdict is not `no`. */
export const toMask = ({ kernel, slotCount }: Slots, verdicts: Verdicts): Vector =>
  typeof verdicts === 'string'
    ? kernel.op.createVector(verdicts === 'no' ? rejected : 0, slotCount)
    : kernel.op.choose(verdicts, slotCount, no, rejected, 0);

/** Returns `yes` for the slots that have `value`, and `no` for the others. */
export const selectEqual = (slots: Slots, vector: Vector, value: number): Verdicts =>
  simplifyVerdicts(slots, slots.kernel.op.choose(vector, slots.slotCount, value, yes, no));

/** Returns the slots whose verdict is `maybe`. */
export const selectUndecided = (slots: Slots, verdicts: Verdicts): Verdicts =>
  typeof verdicts === 'string' ? (verdicts === 'maybe' ? 'yes' : 'no') : selectEqual(slots, verdicts, maybe);
