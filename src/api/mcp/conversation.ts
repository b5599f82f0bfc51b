/**
 * Formats the messages and actions of AI agents as a transcript. Every line of untrusted content is prefixed with `| `,
 * so that it cannot be mistaken for the tool's own output. No page is longer than `maxPageLength` characters.
 */
import { formatDuration, pluralize } from '../../common/format.ts';
import type { ModelUsage } from '../../common/api-types.ts';
import { applyStepRecords } from '../../otlp/agents/conversation-step.ts';
import type { ConversationStep, TraceSteps } from '../../otlp/agents/conversation.ts';
import type { MessagePart } from '../../otlp/agents/messages.ts';
import type { AttributeValue, DecodedSpan } from '../../otlp/read-trace.ts';
import { computeDurationNs, hasFailed, describeFailure } from '../../otlp/span-outcome.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';
import { formatOperation, quoteName, shortenSpanId, formatIsoTime } from './outline.ts';
import { quoteLines } from './quotation.ts';
import { formatCostSuffix, formatTokenCounts } from './format-usage.ts';

const maxPageLength = 12_000;
/** Space reserved on each page for the tool's own notes. */
const reservedLength = 1_000;
const maxStepLength = 5_000;
const maxTextLength = 1_200;
/** A shorter excerpt would be useless. */
const minExcerptLength = 100;
const maxNameLength = 100;

/** One page of the steps of one or more traces, oldest first. */
export class ConversationPage {
  readonly #firstStep: number;
  readonly #lines: string[] = [];
  #length = 0;
  /** Number of steps seen so far, including those outside this page. */
  #stepCount = 0;
  /** The first step of the next page, or null while this page has room. */
  #nextStep: number | null = null;
  #hasMessages = false;
  #hasModelCalls = false;
  #hasDroppedAttributes = false;
  #isTruncated = false;

  /** `firstStep` is the number of the first step on the page. Steps are numbered from 1 across all traces. */
  constructor(firstStep: number) {
    this.#firstStep = firstStep;
  }

  get isFull(): boolean {
    return this.#nextStep !== null;
  }

  /** Adds the steps of one trace. `usage` is the total of its model calls. */
  add(
    spans: readonly DecodedSpan[],
    { steps, tokens, conversation, isPartial }: TraceSteps,
    usage: ModelUsage | null,
  ): void {
    const spansById = new Map(spans.map((span) => [span.spanId, span]));
    const startNs = spans.reduce(
      (earliestNs, span) => (span.startTimeUnixNano < earliestNs ? span.startTimeUnixNano : earliestNs),
      endOfTimeNs,
    );
    this.#hasDroppedAttributes ||= isPartial;
    const executedCallIds = new Set(steps.map(({ tool }) => tool?.id ?? null));
    const conversationLabel = conversation === null ? '' : ` in conversation ${quoteName(conversation)}`;
    const usageSummary = `${formatTokenCounts(tokens)}${usage === null ? '' : formatCostSuffix(usage)}`;
    let hasTitle = false;
    for (const step of steps) {
      this.#stepCount += 1;
      this.#hasMessages ||= step.said.length > 0;
      this.#hasModelCalls ||= step.tool === null;
      const span = spansById.get(step.spanId);
      if (this.#stepCount < this.#firstStep || this.isFull || span === undefined) continue;
      const title = hasTitle
        ? []
        : ['', `Trace ${span.traceId}${conversationLabel} at ${formatIsoTime(startNs)}: ${usageSummary}.`];
      const lines = [
        ...title,
        ...this.#formatStep(step, applyStepRecords(span, step), { startNs, spansById, executedCallIds }),
      ];
      const length = lines.reduce((sum, line) => sum + line.length + 1, 0);
      if (this.#length + length > maxPageLength - reservedLength) {
        this.#nextStep = this.#stepCount;
        continue;
      }
      hasTitle = true;
      this.#lines.push(...lines);
      this.#length += length;
    }
  }

  /** Returns the page, preceded by `notes`. */
  render(notes: readonly string[]): string {
    if (this.#stepCount === 0)
      return [...notes, 'No model or tool calls found. Use read_trace to see the spans of a trace.'].join('\n');
    const truncationHint = this.#isTruncated
      ? ['To read truncated text in full, call read_trace with the span ID in [brackets] and an attribute.']
      : [];
    const nextPageHint = this.#nextStep === null ? [] : [`To continue, call again with from=${this.#nextStep}.`];
    const outOfRangeHint =
      this.#lines.length === 0 ? [`"from" is out of range: the last step is ${this.#stepCount}.`] : [];
    const droppedAttributesNote = this.#hasDroppedAttributes
      ? ['The SDK has dropped attributes, so messages may be missing.']
      : [];
    const noMessagesNote =
      this.#hasModelCalls && !this.#hasMessages
        ? [
            'The spans contain no messages. Many SDKs record them only if configured to, for example with OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT=SPAN_ONLY. They are also removed by --redact-prompts.',
          ]
        : [];
    return [
      ...notes,
      ...droppedAttributesNote,
      ...noMessagesNote,
      ...outOfRangeHint,
      ...this.#lines,
      '',
      ...truncationHint,
      ...nextPageHint,
    ]
      .join('\n')
      .trim();
  }

  #formatStep(
    step: ConversationStep,
    span: DecodedSpan,
    { startNs, spansById, executedCallIds }: TraceContext,
  ): string[] {
    const { agents, model, tool, tokens } = step;
    const { earlier: earlierMessageCount, rewritten: historyRewrite, said: messages } = step;
    const actor = agents.length === 0 ? 'The agent' : agents.slice(-maxAgentNames).map(formatName).join(' > ');
    const action =
      tool !== null
        ? `calls tool ${formatName(tool.name)}`
        : model === null
          ? 'is invoked'
          : `calls model ${formatName(model)}`;
    const tokenSummary = tokens.read + tokens.written === 0 ? '' : `, ${formatTokenCounts(tokens)}`;
    const timing = `+${formatDuration(span.startTimeUnixNano - startNs)}, took ${formatDuration(computeDurationNs(span))}`;
    const lines = new BoundedLines(maxStepLength);
    lines.add(`${this.#stepCount}. ${actor} ${action} (${timing}${tokenSummary}) [${shortenSpanId(span)}]`);
    if (earlierMessageCount > 0) lines.add(`${pluralize(earlierMessageCount, 'message')} from earlier turns omitted.`);
    if (historyRewrite !== null)
      lines.add(
        `The history was rewritten: only the first ${historyRewrite.kept} of ${pluralize(historyRewrite.of, 'message')} stayed unchanged, so the provider's prompt cache ends there.`,
      );
    if (hasFailed(span)) lines.addText('Error', describeFailure(span));
    const failedDescendant = spansById.get(step.failedBelow ?? '');
    if (failedDescendant !== undefined)
      lines.addText(
        `Error in nested call ${formatOperation(failedDescendant)} [${shortenSpanId(failedDescendant)}]`,
        describeFailure(failedDescendant),
      );
    if (tool !== null) {
      lines.addValue('Arguments', tool.args);
      if (tool.result !== span.status.message) lines.addValue('Result', tool.result);
    }
    for (const { role, parts } of messages)
      for (const part of parts)
        addPart(lines, standardRoles.has(role) ? role : formatName(role), part, executedCallIds);
    for (const { name, score, label, explanation } of step.evaluations)
      lines.addText(
        `Evaluation ${formatName(name)}`,
        [score, label, explanation].filter((value) => value !== null).join(', '),
      );
    this.#isTruncated ||= lines.isTruncated;
    return lines.toArray();
  }
}

interface TraceContext {
  /** Start time of the trace. */
  readonly startNs: bigint;
  readonly spansById: ReadonlyMap<string, DecodedSpan>;
  /** IDs of the tool calls that have a step of their own, which already shows their arguments. */
  readonly executedCallIds: ReadonlySet<string | null>;
}

const endOfTimeNs = 1n << 64n;
const maxAgentNames = 3;
const standardRoles = new Set(['system', 'user', 'assistant', 'tool']);
const formatName = (name: string): string => quoteName(name.slice(0, maxNameLength));

function addPart(
  lines: BoundedLines,
  role: string,
  part: MessagePart,
  executedCallIds: TraceContext['executedCallIds'],
): void {
  switch (part.kind) {
    case 'text':
      return lines.addText(role, part.text);
    case 'thinking':
      return lines.addText(`${role} reasoning`, part.text);
    case 'call':
      return part.id !== null && executedCallIds.has(part.id)
        ? lines.add(`${role} calls ${formatName(part.name)}.`)
        : lines.addValue(`${role} calls ${formatName(part.name)}`, part.args);
    case 'result':
      return lines.addValue('Tool result', part.value);
    case 'file':
      return lines.addText(`${role} sends ${formatName(part.type)}`, part.source ?? '');
    default:
      return lines.addValue(role, part.value);
  }
}

/** Collects lines up to a character budget, and counts the lines that do not fit. */
class BoundedLines {
  readonly #lines: string[] = [];
  #remainingLength: number;
  #omittedCount = 0;
  /** True if any text was shortened or omitted. */
  isTruncated = false;

  constructor(maxLength: number) {
    this.#remainingLength = maxLength;
  }

  add(line: string): void {
    // Enforce the budget, since a step longer than a page could never be shown.
    if (this.#remainingLength < minExcerptLength) {
      this.#omittedCount += 1;
      this.isTruncated = true;
      return;
    }
    this.#lines.push(line);
    this.#remainingLength -= line.length + 1;
  }

  addValue(title: string, value: AttributeValue): void {
    if (value !== null) this.addText(title, typeof value === 'string' ? value : formatValueAsJson(value));
  }

  /** Adds untrusted text as a quotation. */
  addText(title: string, text: string): void {
    const maxLength = Math.min(maxTextLength, this.#remainingLength - title.length);
    if (maxLength < minExcerptLength) {
      // Exhaust the budget, so that this item and all later ones are counted as omitted.
      this.#remainingLength = 0;
      this.add(title);
      return;
    }
    const quotation = quoteLines(text.slice(0, maxLength));
    const isComplete = text.length <= maxLength && quotation.length <= maxLength;
    this.isTruncated ||= !isComplete;
    const truncationNote = isComplete ? '' : ` (truncated from ${text.length} characters)`;
    this.add(`${title}${truncationNote}:\n${quotation.slice(0, maxLength)}`);
  }

  toArray(): string[] {
    return this.#omittedCount === 0 ? this.#lines : [...this.#lines, `… ${pluralize(this.#omittedCount, 'more item')}`];
  }
}
