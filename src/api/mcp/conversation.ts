/**
 * What agents said and did, as a text for other agents. Texts from outside begin each line with `| `, so they cannot pass for
 * words of this tool. No page is longer than `charactersMax`.
 */
import { formatDuration } from '../../common/format.ts';
import type { ModelUsage } from '../../common/api-types.ts';
import type { Step, TraceSteps } from '../../otlp/agents/conversation.ts';
import type { MessagePart } from '../../otlp/agents/messages.ts';
import type { AttributeValue, DecodedSpan } from '../../otlp/read-trace.ts';
import { computeDurationNs, hasFailed, describeFailure } from '../../otlp/span-outcome.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';
import { operationOf, quoted, shortId, timeText } from './outline.ts';
import { quotationOf } from './quotation.ts';
import { costText, tokensText } from './usage-text.ts';

const charactersMax = 12_000;
/** For what the tool says at the end. */
const endCharacters = 1_000;
const stepCharactersMax = 5_000;
const textCharactersMax = 1_200;
/** Less of a text says nothing. */
const leastCharacters = 100;
const nameCharactersMax = 100;

/** One page of the steps of some traces, the oldest first. */
export class ConversationPage {
  readonly #from: number;
  readonly #lines: string[] = [];
  #characters = 0;
  /** Steps that were taken. */
  #steps = 0;
  /** The first step of the next page; null: there is none so far. */
  #next: number | null = null;
  #hasTexts = false;
  #asksModels = false;
  #isPartial = false;
  #isCut = false;

  /** `from`: the number of the first step on the page. Steps count from 1 over all traces. */
  constructor(from: number) {
    this.#from = from;
  }

  get isFull(): boolean {
    return this.#next !== null;
  }

  /** `usage`: of the calls of models in the trace. */
  add(
    spans: readonly DecodedSpan[],
    { steps, tokens, conversation, isPartial }: TraceSteps,
    usage: ModelUsage | null,
  ): void {
    const byId = new Map(spans.map((span) => [span.spanId, span]));
    const startNs = spans.reduce(
      (first, one) => (one.startTimeUnixNano < first ? one.startTimeUnixNano : first),
      latest,
    );
    this.#isPartial ||= isPartial;
    const ran = new Set(steps.map(({ tool }) => tool?.id ?? null));
    const of = conversation === null ? '' : ` of the conversation ${quoted(conversation)}`;
    const used = `${tokensText(tokens)}${usage === null ? '' : costText(usage)}`;
    let isNamed = false;
    for (const step of steps) {
      this.#steps += 1;
      this.#hasTexts ||= step.said.length > 0;
      this.#asksModels ||= step.tool === null;
      const span = byId.get(step.spanId);
      if (this.#steps < this.#from || this.isFull || span === undefined) continue;
      const title = isNamed ? [] : ['', `Trace ${span.traceId}${of} at ${timeText(startNs)}: ${used}.`];
      const lines = [...title, ...this.#linesOf(step, span, { startNs, byId, ran })];
      const characters = lines.reduce((sum, line) => sum + line.length + 1, 0);
      if (this.#characters + characters > charactersMax - endCharacters) {
        this.#next = this.#steps;
        continue;
      }
      isNamed = true;
      this.#lines.push(...lines);
      this.#characters += characters;
    }
  }

  /** `notes`: what else the reader has to know. */
  text(notes: readonly string[]): string {
    if (this.#steps === 0)
      return [...notes, 'No call of a model or a tool was found. read_trace shows all spans of a trace.'].join('\n');
    const whole = this.#isCut
      ? ['read_trace shows a whole text: give it the span in [brackets], and an attribute.']
      : [];
    const more = this.#next === null ? [] : [`There is more: ask again with from=${this.#next}.`];
    const past = this.#lines.length === 0 ? [`There are only ${this.#steps} steps: ask with a lower from.`] : [];
    const partial = this.#isPartial ? ['The SDK has dropped attributes, so messages may be missing.'] : [];
    const silent =
      this.#asksModels && !this.#hasTexts
        ? [
            'The spans have no messages. Many SDKs send them only if told to, for example by OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT=SPAN_ONLY, and --redact-prompts removes them.',
          ]
        : [];
    return [...notes, ...partial, ...silent, ...past, ...this.#lines, '', ...whole, ...more].join('\n').trim();
  }

  #linesOf(step: Step, span: DecodedSpan, { startNs, byId, ran }: Around): string[] {
    const { agents, model, tool, tokens, earlier, rewritten, said } = step;
    const who = agents.length === 0 ? 'The agent' : agents.slice(-agentsShown).map(nameOf).join(' > ');
    const what =
      tool !== null ? `uses the tool ${nameOf(tool.name)}` : model === null ? 'is asked' : `asks ${nameOf(model)}`;
    const counted = tokens.read + tokens.written === 0 ? '' : `, ${tokensText(tokens)}`;
    const took = `+${formatDuration(span.startTimeUnixNano - startNs)}, took ${formatDuration(computeDurationNs(span))}`;
    const lines = new CutLines(stepCharactersMax);
    lines.add(`${this.#steps}. ${who} ${what} (${took}${counted}) [${shortId(span)}]`);
    if (earlier > 0) lines.add(`${earlier} messages of earlier turns are left out.`);
    if (rewritten !== null)
      lines.add(
        `The history was rewritten: of ${rewritten.of} messages, the first ${rewritten.kept} were kept. The provider's cache ends there.`,
      );
    if (hasFailed(span)) lines.text('It failed', describeFailure(span));
    const below = byId.get(step.failedBelow ?? '');
    if (below !== undefined)
      lines.text(`A call in it failed, ${operationOf(below)} [${shortId(below)}]`, describeFailure(below));
    if (tool !== null) {
      lines.value('Arguments', tool.args);
      if (tool.result !== span.status.message) lines.value('Result', tool.result);
    }
    for (const { role, parts } of said)
      for (const part of parts) addPart(lines, roles.has(role) ? role : nameOf(role), part, ran);
    this.#isCut ||= lines.isCut;
    return lines.all();
  }
}

interface Around {
  /** When the trace began. */
  readonly startNs: bigint;
  readonly byId: ReadonlyMap<string, DecodedSpan>;
  /** The ids of calls whose tools have steps of their own, with the arguments. */
  readonly ran: ReadonlySet<string | null>;
}

const latest = 1n << 64n;
const agentsShown = 3;
const roles = new Set(['system', 'user', 'assistant', 'tool']);
const nameOf = (name: string): string => quoted(name.slice(0, nameCharactersMax));

function addPart(lines: CutLines, role: string, part: MessagePart, ran: Around['ran']): void {
  switch (part.kind) {
    case 'text':
      return lines.text(role, part.text);
    case 'thinking':
      return lines.text(`${role} thinks`, part.text);
    case 'call':
      return part.id !== null && ran.has(part.id)
        ? lines.add(`${role} calls ${nameOf(part.name)}.`)
        : lines.value(`${role} calls ${nameOf(part.name)}`, part.args);
    case 'result':
      return lines.value('Result of a tool', part.value);
    case 'file':
      return lines.text(`${role} sends ${nameOf(part.type)}`, part.source ?? '');
    default:
      return lines.value(role, part.value);
  }
}

/** Lines until there are too many characters. The rest is counted. */
class CutLines {
  readonly #lines: string[] = [];
  #left: number;
  #leftOut = 0;
  /** Some text is not whole, or left out. */
  isCut = false;

  constructor(most: number) {
    this.#left = most;
  }

  add(line: string): void {
    // A step that is longer than a page could never be shown.
    if (this.#left < leastCharacters) {
      this.#leftOut += 1;
      this.isCut = true;
      return;
    }
    this.#lines.push(line);
    this.#left -= line.length + 1;
  }

  value(title: string, value: AttributeValue): void {
    if (value !== null) this.text(title, typeof value === 'string' ? value : formatValueAsJson(value));
  }

  /** A text from outside. */
  text(title: string, text: string): void {
    const most = Math.min(textCharactersMax, this.#left - title.length);
    if (most < leastCharacters) {
      this.#left = 0;
      this.add(title);
      return;
    }
    const quotation = quotationOf(text.slice(0, most));
    const isWhole = text.length <= most && quotation.length <= most;
    this.isCut ||= !isWhole;
    const about = isWhole ? '' : ` (the beginning of ${text.length} characters)`;
    this.add(`${title}${about}:\n${quotation.slice(0, most)}`);
  }

  all(): string[] {
    return this.#leftOut === 0 ? this.#lines : [...this.#lines, `… ${this.#leftOut} more texts`];
  }
}
