/** The lines of a step: what was new in it, what came out, how long it took, and how many tokens. */
import type { Evaluation } from '../../../src/otlp/agents/evaluations.ts';
import type { TurnStep } from '../../../src/otlp/agents/turn.ts';
import { formatBytes, pluralize, formatDuration } from '../../format.ts';
import { JsonText, whole } from '../values/json-text.ts';
import { previewOf } from '../values/preview.ts';
import type { Line, Said } from './agent-run.ts';
import { rewrittenText, tokenTexts } from './run-words.ts';

type SaidMessage = TurnStep['said'][number];
type SaidPart = SaidMessage['parts'][number];

interface Around {
  /** Messages of earlier turns, which the model was sent again. */
  readonly before: readonly SaidMessage[];
  /** The agent that acts from now on, if another one acted before; null: the same does. */
  readonly next: string | null;
  /** Ids of the calls that have steps of their own. */
  readonly ran: ReadonlySet<string>;
}

export const linesOf = (step: TurnStep, around: Around): Line[] =>
  step.tool === null ? modelLines(step, around) : [toolLine(step, step.tool)];

function modelLines(step: TurnStep, { before, next, ran }: Around): Line[] {
  const { said, rewritten, error, evaluations } = step;
  const model = step.model ?? '';
  const answerAt = said.findLastIndex(({ role }) => role !== 'assistant') + 1;
  const answer = said.slice(answerAt).flatMap(({ parts }) => parts);
  const hasRun = (part: SaidPart): boolean => part.kind === 'call' && part.id !== null && ran.has(part.id);
  // These tools have steps of their own, right below.
  const asked = answer.flatMap((part) => (part.kind === 'call' && hasRun(part) ? [part.name] : []));
  const rest = answer.filter((part) => !hasRun(part));
  // Not all SDKs send thoughts.
  const isOnlyAsked = asked.length > 0 && rest.every(({ kind }) => kind === 'thinking');
  const heard = said
    .slice(0, answerAt)
    .map(({ role, parts }): Line =>
      role === 'system'
        ? line('', [foldOf('instructions', parts.flatMap(saidOf))])
        : line(role === 'assistant' ? model : role, parts.flatMap(saidOf)),
    );
  const out: Said[] = [
    ...(error === null ? [] : [{ kind: 'error' as const, text: `✕ ${error}` }]),
    ...rest.flatMap(saidOf),
    ...(isOnlyAsked ? [quiet(`asked for ${asked.join(', ')}`)] : []),
    ...evaluations.map((one) => quiet(evaluationText(one))),
  ];
  // Some agents report a question that no call of a model has.
  const isQuestion = model === '' && answer.length === 0 && error === null;
  return [
    ...(next === null ? [] : [line('', [quiet(`${next} goes on`)])]),
    ...(before.length === 0 ? [] : [line('', [earlierFold(before)])]),
    ...(rewritten === null
      ? []
      : [
          line('', [
            {
              kind: 'warn' as const,
              text: `! The history was rewritten: ${rewrittenText(rewritten)}. The provider’s cache ended there.`,
            },
          ]),
        ]),
    ...heard,
    ...(isQuestion ? [] : [line(model || 'model', out, numbersOf(step))]),
  ];
}

function toolLine(step: TurnStep, { name, args, result }: NonNullable<TurnStep['tool']>): Line {
  const { error, failedBelow: below } = step;
  const call = callOf(name, args);
  const answer = result === error ? [] : valueOf(result);
  return line(
    'tool',
    [
      ...call,
      ...(error === null ? [] : [{ kind: 'error' as const, text: `✕ ${error}` }]),
      ...(below === null
        ? []
        : [
            {
              kind: 'span' as const,
              spanId: below.spanId,
              text: `${below.service} ${below.name} failed in it${below.error === error ? '' : `: ${below.error}`}`,
            },
          ]),
      // Long arguments could be taken for a part of it.
      ...(call.length > 1 && answer.length > 0 ? [quiet('answered')] : []),
      ...answer,
    ],
    formatDuration(Number(step.durationNs)),
  );
}

/** Short arguments stand beside the name. */
function callOf(name: string, args: string | null): Said[] {
  const [given] = valueOf(args);
  const isShort = given === undefined || (given.kind === 'text' && !given.text.includes('\n'));
  return [{ kind: 'tool', name, text: isShort ? (given?.text ?? '') : '' }, ...(isShort ? [] : [given])];
}

const line = (who: string, said: readonly Said[], numbers = ''): Line => ({ who, said, numbers });
const quiet = (text: string): Said => ({ kind: 'quiet', text });

function saidOf(part: SaidPart): Said[] {
  switch (part.kind) {
    case 'text':
      return [{ kind: 'text', text: part.text }];
    case 'thinking':
      return [foldOf('thought', [{ kind: 'text', text: part.text }])];
    case 'call':
      return callOf(part.name, part.args);
    case 'file':
      return [fileOf(part.type, part.source)];
    default:
      return valueOf(part.value);
  }
}

const beginningMost = 200;

/** `beginning`: what stands beside the title until somebody opens it. */
const foldOf = (title: string, said: readonly Said[], beginning = said): Said => ({
  kind: 'fold',
  title,
  said,
  text: beginning
    .flatMap((one) => one.text)
    .join(' ')
    .slice(0, beginningMost),
});

/** A message is one line, with who said it. Calls of tools speak for themselves. */
function earlierLines({ role, parts }: SaidMessage): Said[] {
  const said = parts.flatMap(saidOf);
  if (said.some(({ kind }) => kind === 'tool')) return said;
  const text = said.find(({ kind }) => kind === 'text');
  if (text === undefined) return [quiet(role), ...said];
  return said.map((one) => (one === text ? { kind: 'tool', name: role, text: one.text } : one));
}

/** Closed, it says what people asked before. */
const earlierFold = (before: readonly SaidMessage[]): Said =>
  foldOf(
    `${pluralize(before.length, 'message')} of earlier turns`,
    before.flatMap(earlierLines),
    before.flatMap(({ role, parts }) =>
      role === 'user' ? parts.flatMap(saidOf).filter(({ kind }) => kind === 'text') : [],
    ),
  );

/** Characters of a map or list that needs no lines of its own. */
const shortMost = 100;

/** None: there is no value. */
function valueOf(text: string | null): Said[] {
  if (text === null || text === '') return [];
  const json = JsonText.of(text);
  if (json === null) return [{ kind: 'text', text }];
  return [text.length > shortMost ? { kind: 'value', text } : { kind: 'text', text: previewOf(json, whole) || text }];
}

/** A longer source is no address. */
const addressMost = 2_000;

/** Nothing is loaded from elsewhere. */
function fileOf(type: string, source: string | null): Said {
  if (source === null) return quiet(`${type}, not sent`);
  const image = imageIn(source);
  const size = formatBytes(Math.round((source.length * 3) / 4));
  if (image !== null) return { kind: 'image', text: `show the image (${size})`, source: image };
  return source.length > addressMost ? quiet(`${type}, ${size}`) : { kind: 'text', text: source };
}

const evaluationText = ({ name, score, label, explanation }: Evaluation): string =>
  `${name} ${[score, label, explanation].filter((one) => one !== null).join(', ')}`;

/** `1.08 s · read 382 tokens, 85 % cached · wrote 32` */
const numbersOf = ({ durationNs, tokens }: TurnStep): string =>
  [formatDuration(Number(durationNs)), ...tokenTexts(tokens)].join(' · ');

// Images that senders wrote into a message. Only forms that hold nothing but a picture are shown.

/** How their bytes begin, in base64. */
const beginnings: Readonly<Record<string, string>> = {
  'image/png': 'iVBORw0KGgo',
  'image/jpeg': '/9j/',
  'image/gif': 'R0lGOD',
  'image/webp': 'UklGR',
};

/** An address for the image in base64, or in a `data:` address; null: it is none of these. */
function imageIn(source: string): string | null {
  const data = source.slice(0, 100).replace(/^data:[^,]*;base64,/, '');
  const type = Object.keys(beginnings).find((one) => data.startsWith(beginnings[one] as string));
  return type === undefined ? null : `data:${type};base64,${source.slice(source.indexOf(',') + 1)}`;
}
