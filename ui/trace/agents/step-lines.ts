/** Builds the transcript lines of a step: its new input, its output, its duration and its token counts. */
import type { Evaluation } from '../../../src/otlp/agents/evaluations.ts';
import type { TurnStep } from '../../../src/otlp/agents/turn.ts';
import { capitalize, formatBytes, pluralize, formatDuration } from '../../format.ts';
import { JsonIndex, rootNode } from '../values/json-index.ts';
import { formatJsonPreview } from '../values/preview.ts';
import type { TranscriptLine, LineContent } from './agent-run.ts';
import { describeRewrite, formatTokenStats } from './run-summary.ts';

type StepMessage = TurnStep['said'][number];
type MessagePart = StepMessage['parts'][number];

interface StepContext {
  /** Messages from earlier turns that were sent to the model again. */
  readonly history: readonly StepMessage[];
  /** The agent that takes over at this step, or null if the agent is unchanged. */
  readonly handoffTo: string | null;
  /** IDs of the tool calls that have their own steps. */
  readonly executedCallIds: ReadonlySet<string>;
}

export const buildStepLines = (step: TurnStep, context: StepContext): TranscriptLine[] =>
  step.tool === null ? buildModelLines(step, context) : [buildToolLine(step, step.tool)];

function buildModelLines(step: TurnStep, { history, handoffTo, executedCallIds }: StepContext): TranscriptLine[] {
  const { said: messages, rewritten: historyRewrite, error, evaluations } = step;
  const model = step.model ?? '';
  const responseStartIndex = messages.findLastIndex(({ role }) => role !== 'assistant') + 1;
  const responseParts = messages.slice(responseStartIndex).flatMap(({ parts }) => parts);
  const hasOwnStep = (part: MessagePart): boolean =>
    part.kind === 'call' && part.id !== null && executedCallIds.has(part.id);
  // These tool calls appear as separate steps directly below this one.
  const requestedTools = responseParts.flatMap((part) => (part.kind === 'call' && hasOwnStep(part) ? [part.name] : []));
  const remainingParts = responseParts.filter((part) => !hasOwnStep(part));
  // Ignore reasoning parts, which only some SDKs send.
  const isOnlyToolCalls = requestedTools.length > 0 && remainingParts.every(({ kind }) => kind === 'thinking');
  const inputLines = messages
    .slice(0, responseStartIndex)
    .map(({ role, parts }): TranscriptLine =>
      role === 'system'
        ? createLine('System', [createFold('Instructions', parts.flatMap(toContent))])
        : createLine(capitalize(role), parts.flatMap(role === 'tool' ? toContent : toMessageContent)),
    );
  const output: LineContent[] = [
    ...createErrorContent(error),
    ...remainingParts.flatMap(toMessageContent),
    ...(isOnlyToolCalls ? [createNote(`Requested ${requestedTools.join(', ')}`)] : []),
    ...evaluations.map((evaluation) => createNote(formatEvaluation(evaluation))),
  ];
  // Some agents report user input that is not part of any model call.
  const isInputOnly = model === '' && responseParts.length === 0 && error === null;
  return [
    ...(handoffTo === null ? [] : [createLine('', [createNote(`Handed off to ${handoffTo}`)])]),
    ...(history.length === 0 ? [] : [createLine('', [createHistoryFold(history)])]),
    ...(historyRewrite === null ? [] : [createLine('', [createRewriteWarning(historyRewrite)])]),
    ...inputLines,
    ...(isInputOnly ? [] : [createLine('Assistant', output, formatStepStats(step))]),
  ];
}

function buildToolLine(step: TurnStep, { name, args, result }: NonNullable<TurnStep['tool']>): TranscriptLine {
  const { error, failedBelow: failedChild } = step;
  const call = toCallContent(name, args);
  const output = result === error ? [] : toValueContent(result);
  const content = [...call, ...createErrorContent(error)];
  if (failedChild !== null) {
    const text = `Failed in ${failedChild.service} ${failedChild.name}${failedChild.error === error ? '' : `: ${failedChild.error}`}`;
    content.push({ kind: 'span', spanId: failedChild.spanId, text });
  }
  // Separate the result from multi-line arguments.
  if (call.length > 1 && output.length > 0) content.push(createNote('Result'));
  return createLine('Tool', [...content, ...output], formatDuration(Number(step.durationNs)));
}

/** Short arguments are shown inline, next to the tool name. */
function toCallContent(name: string, args: string | null): LineContent[] {
  const [argsContent] = toValueContent(args);
  const isShort = argsContent === undefined || (argsContent.kind === 'text' && !argsContent.text.includes('\n'));
  return [{ kind: 'tool', name, text: isShort ? (argsContent?.text ?? '') : '' }, ...(isShort ? [] : [argsContent])];
}

const createLine = (speaker: string, content: readonly LineContent[], stats = ''): TranscriptLine => ({
  who: speaker,
  said: content,
  numbers: stats,
});
const createNote = (text: string): LineContent => ({ kind: 'quiet', text });

const createErrorContent = (error: string | null): LineContent[] =>
  error === null ? [] : [{ kind: 'error', text: `✕ ${error}` }];

const createRewriteWarning = (rewrite: NonNullable<TurnStep['rewritten']>): LineContent => ({
  kind: 'warn',
  text: `⚠ The history was rewritten: ${describeRewrite(rewrite)}. This invalidates the prompt cache from that point.`,
});

const toMessageContent = (part: MessagePart): LineContent[] =>
  part.kind === 'text' ? [{ kind: 'markdown', text: part.text }] : toContent(part);

function toContent(part: MessagePart): LineContent[] {
  switch (part.kind) {
    case 'text':
      return [{ kind: 'text', text: part.text }];
    case 'thinking':
      return [createFold('Reasoning', [{ kind: 'text', text: part.text }])];
    case 'call':
      return toCallContent(part.name, part.args);
    case 'file':
      return [toFileContent(part.type, part.source)];
    default:
      return toValueContent(part.value);
  }
}

const maxPreviewChars = 200;

/** Creates a collapsible section. `preview` is shown next to the title while the section is collapsed. */
const createFold = (title: string, content: readonly LineContent[], preview = content): LineContent => ({
  kind: 'fold',
  title,
  said: content,
  text: preview
    .flatMap((item) => item.text)
    .join(' ')
    .slice(0, maxPreviewChars),
});

/** Renders a message as one line prefixed with its role. Tool calls need no prefix. */
function toHistoryContent({ role, parts }: StepMessage): LineContent[] {
  const content = parts.flatMap(toContent);
  if (content.some(({ kind }) => kind === 'tool')) return content;
  const firstText = content.find(({ kind }) => kind === 'text');
  if (firstText === undefined) return [createNote(capitalize(role)), ...content];
  return content.map((item) => (item === firstText ? { kind: 'tool', name: capitalize(role), text: item.text } : item));
}

/** While collapsed, the section previews the user's earlier messages. */
const createHistoryFold = (history: readonly StepMessage[]): LineContent =>
  createFold(
    pluralize(history.length, 'earlier message'),
    history.flatMap(toHistoryContent),
    history.flatMap(({ role, parts }) =>
      role === 'user' ? parts.flatMap(toContent).filter(({ kind }) => kind === 'text') : [],
    ),
  );

/** Maximum length of a JSON object or array that is shown inline. */
const maxInlineChars = 100;

/** Returns an empty list for a missing or empty value. */
function toValueContent(text: string | null): LineContent[] {
  if (text === null || text === '') return [];
  const json = JsonIndex.parse(text);
  if (json === null) return [{ kind: 'text', text }];
  return [
    text.length > maxInlineChars
      ? { kind: 'value', text }
      : { kind: 'text', text: formatJsonPreview(json, rootNode) || text },
  ];
}

/** A longer file source is assumed to be inline data rather than a URL. */
const maxUrlLength = 2_000;

/** Never loads external resources: a URL is shown as text. */
function toFileContent(mediaType: string, source: string | null): LineContent {
  if (source === null) return createNote(`${mediaType} (not captured)`);
  const imageUrl = toImageDataUrl(source);
  const sizeLabel = formatBytes(Math.round((source.length * 3) / 4));
  if (imageUrl !== null) return { kind: 'image', text: `Show image (${sizeLabel})`, source: imageUrl };
  return source.length > maxUrlLength ? createNote(`${mediaType}, ${sizeLabel}`) : { kind: 'text', text: source };
}

const formatEvaluation = ({ name, score, label, explanation }: Evaluation): string =>
  `Evaluation ${name}: ${[score, label, explanation].filter((field) => field !== null).join(', ')}`;

/** Returns `opal-4 · 1.08 s · 382 input (85% cached), 32 output tokens`. */
const formatStepStats = ({ model, durationNs, tokens }: TurnStep): string =>
  [...(model === null ? [] : [model]), formatDuration(Number(durationNs)), ...formatTokenStats(tokens)].join(' · ');

// Images embedded in messages. Only raster formats are shown, because they cannot contain scripts.

/** The magic bytes of each format, in base64. */
const imageSignatures: Readonly<Record<string, string>> = {
  'image/png': 'iVBORw0KGgo',
  'image/jpeg': '/9j/',
  'image/gif': 'R0lGOD',
  'image/webp': 'UklGR',
};

/** Converts base64 or a `data:` URL into a `data:` URL. Returns null unless the content is a supported image. */
function toImageDataUrl(source: string): string | null {
  const base64Prefix = source.slice(0, 100).replace(/^data:[^,]*;base64,/, '');
  const imageType = Object.keys(imageSignatures).find((mediaType) =>
    base64Prefix.startsWith(imageSignatures[mediaType] as string),
  );
  return imageType === undefined ? null : `data:${imageType};base64,${source.slice(source.indexOf(',') + 1)}`;
}
