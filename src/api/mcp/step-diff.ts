/** Describes where two runs of an AI agent diverged. */
import { pluralize } from '../../common/format.ts';
import { compareSteps } from '../../otlp/agents/compare-steps.ts';
import type { TurnStep } from '../../otlp/agents/turn.ts';
import { quoteName, shortenSpanId, truncate } from './outline.ts';
import { quoteLines } from './quotation.ts';

const maxTextLength = 600;
const maxCommonSteps = 20;

/** Returns no lines if either trace has no agent steps. */
export function formatStepDiff(firstSteps: readonly TurnStep[], secondSteps: readonly TurnStep[]): string[] {
  const comparison = compareSteps(firstSteps, secondSteps);
  if (comparison === null) return [];
  const { commonPrefix, divergence, differingArgs, instructionDiff } = comparison;
  const commonActions = commonPrefix.slice(0, maxCommonSteps).map(describeAction).join(', then ');
  const omittedNote =
    commonPrefix.length > maxCommonSteps ? `, and ${pluralize(commonPrefix.length - maxCommonSteps, 'more step')}` : '';
  const isSame = divergence.every((step) => step === null);
  return [
    ...(commonPrefix.length === 0
      ? []
      : [
          `Both agents ${isSame ? 'took the same steps' : 'started with the same steps'}: ${commonActions}${omittedNote}.`,
        ]),
    ...(isSame
      ? []
      : ['First step that differs:', ...divergence.flatMap((step, index) => formatStep(runLabels[index] ?? '', step))]),
    ...(differingArgs === null
      ? []
      : [
          `${quoteName(differingArgs[0].tool?.name ?? '')} was called with different arguments, first / second:`,
          ...differingArgs.map(({ tool }) => quoteExcerpt(tool?.args ?? '')),
        ]),
    ...instructionDiff.flatMap((lines, index) =>
      lines.length === 0 ? [] : [`Instructions only in the ${runLabels[index]} trace:`, quoteExcerpt(lines.join('\n'))],
    ),
  ];
}

const runLabels = ['first', 'second'];

const describeAction = ({ tool, error }: TurnStep): string =>
  `${tool === null ? (error === null ? 'responded' : 'called a model') : quoteName(tool.name)}${error === null ? '' : ' (failed)'}`;

function formatStep(runLabel: string, step: TurnStep | null): string[] {
  if (step === null) return [`- ${runLabel}: no further steps`];
  const messageTexts = step.said.at(-1)?.parts.flatMap((part) => (part.kind === 'text' ? [part.text] : [])) ?? [];
  const text = step.error ?? step.tool?.args ?? messageTexts.join('\n');
  return [
    `- ${runLabel}: ${describeAction(step)} [${shortenSpanId(step)}]`,
    ...(text === '' ? [] : [quoteExcerpt(text)]),
  ];
}

const quoteExcerpt = (text: string): string => quoteLines(truncate(text, maxTextLength));
