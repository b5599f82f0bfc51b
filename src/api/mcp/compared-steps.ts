/** Where two runs of agents went apart, as a text for other agents. */
import { compareSteps } from '../../otlp/agents/compare-steps.ts';
import type { TurnStep } from '../../otlp/agents/turn.ts';
import { quoted, shortId } from './outline.ts';
import { quotationOf } from './quotation.ts';

const textCharactersMax = 600;
const namesMax = 20;

/** Empty: one of them has no agent. */
export function comparedSteps(one: readonly TurnStep[], other: readonly TurnStep[]): string[] {
  const compared = compareSteps(one, other);
  if (compared === null) return [];
  const { commonPrefix, divergence, differingArgs, instructionDiff } = compared;
  const names = commonPrefix.slice(0, namesMax).map(deedOf).join(', then ');
  const more = commonPrefix.length > namesMax ? `, and ${commonPrefix.length - namesMax} more steps` : '';
  const isSame = divergence.every((step) => step === null);
  return [
    ...(commonPrefix.length === 0
      ? []
      : [`Both agents ${isSame ? 'took the same steps' : 'began the same'}: ${names}${more}.`]),
    ...(isSame
      ? []
      : ['The first different step:', ...divergence.flatMap((step, at) => stepLines(runs[at] ?? '', step))]),
    ...(differingArgs === null
      ? []
      : [
          `${quoted(differingArgs[0].tool?.name ?? '')} got other arguments, first / second:`,
          ...differingArgs.map(argsOf),
        ]),
    ...instructionDiff.flatMap((lines, at) =>
      lines.length === 0 ? [] : [`Instructions only in the ${runs[at]} trace:`, quotationOf(cutText(lines.join('\n')))],
    ),
  ];
}

const runs = ['first', 'second'];

const deedOf = ({ tool, error }: TurnStep): string =>
  `${tool === null ? (error === null ? 'answered' : 'asked a model') : quoted(tool.name)}${error === null ? '' : ' (failed)'}`;

function stepLines(run: string, step: TurnStep | null): string[] {
  if (step === null) return [`- ${run}: it had ended`];
  const said = step.said.at(-1)?.parts.flatMap((part) => (part.kind === 'text' ? [part.text] : [])) ?? [];
  const text = step.error ?? step.tool?.args ?? said.join('\n');
  return [`- ${run}: ${deedOf(step)} [${shortId(step)}]`, ...(text === '' ? [] : [quotationOf(cutText(text))])];
}

const argsOf = ({ tool }: TurnStep): string => quotationOf(cutText(tool?.args ?? ''));
const cutText = (text: string): string =>
  text.length <= textCharactersMax ? text : `${text.slice(0, textCharactersMax)}…`;
