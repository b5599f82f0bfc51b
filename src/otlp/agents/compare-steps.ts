/**
 * Finds where two agent runs diverge, by comparing their tool calls and responses in order. Responses and arguments
 * rarely match word for word, so steps are equal if they call the same tool and both succeed or both fail.
 */
import type { TurnStep } from './turn.ts';

export interface ComparedSteps {
  /** The steps before the divergence, taken from the first run. */
  readonly commonPrefix: readonly TurnStep[];
  /** The next step of each run, or null if that run has ended. Both are null if the runs took the same steps. */
  readonly divergence: readonly [TurnStep | null, TurnStep | null];
  /** The first tool call in the common prefix whose arguments differ. Null if there is none. */
  readonly differingArgs: readonly [TurnStep, TurnStep] | null;
  /** The lines of the system instructions that occur only in the first run, and those that occur only in the second. */
  readonly instructionDiff: readonly [readonly string[], readonly string[]];
}

/** Returns null if either run has no steps. */
export function compareSteps(firstRun: readonly TurnStep[], secondRun: readonly TurnStep[]): ComparedSteps | null {
  if (firstRun.length === 0 || secondRun.length === 0) return null;
  const [firstActions, secondActions] = [selectActions(firstRun), selectActions(secondRun)];
  const divergenceIndex = firstActions.findIndex((step, index) => !isSameAction(step, secondActions[index]));
  const commonPrefix = firstActions.slice(0, divergenceIndex === -1 ? firstActions.length : divergenceIndex);
  const argsDiffIndex = commonPrefix.findIndex((step, index) => step.tool?.args !== secondActions[index]?.tool?.args);
  const [a, b] = [commonPrefix[argsDiffIndex], secondActions[argsDiffIndex]];
  const [firstInstructions, secondInstructions] = [readInstructionLines(firstRun), readInstructionLines(secondRun)];
  return {
    commonPrefix,
    divergence: [firstActions[commonPrefix.length] ?? null, secondActions[commonPrefix.length] ?? null],
    differingArgs: a === undefined || b === undefined ? null : [a, b],
    instructionDiff: [
      subtractLines(firstInstructions, secondInstructions),
      subtractLines(secondInstructions, firstInstructions),
    ],
  };
}

/**
 * Keeps tool calls, responses that request no tool, and a final failure. Earlier model failures were retried, so they
 * are ignored.
 */
const selectActions = (steps: readonly TurnStep[]): TurnStep[] =>
  steps.filter(
    ({ tool, said: messages, error }, index) =>
      tool !== null ||
      (error !== null && index === steps.length - 1) ||
      (messages.at(-1)?.role === 'assistant' && messages.at(-1)?.parts.every(({ kind }) => kind !== 'call')),
  );

const isSameAction = (a: TurnStep, b: TurnStep | undefined): boolean =>
  b !== undefined && a.tool?.name === b.tool?.name && (a.error === null) === (b.error === null);

/** Returns the lines of the first system instructions in the run. */
function readInstructionLines(steps: readonly TurnStep[]): string[] {
  const systemMessages = steps
    .map(({ said }) => said.filter(({ role }) => role === 'system'))
    .find(({ length }) => length > 0);
  const parts = (systemMessages ?? []).flatMap((message) => message.parts);
  return parts.flatMap((part) => (part.kind === 'text' ? part.text.split('\n') : []));
}

function subtractLines(lines: readonly string[], excludedLines: readonly string[]): string[] {
  const excludedLineSet = new Set(excludedLines.map((line) => line.trim()));
  return lines.filter((line) => line.trim() !== '' && !excludedLineSet.has(line.trim()));
}
