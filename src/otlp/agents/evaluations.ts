/**
 * Reads the evaluations of a model response (by users, rules or other models) from span events, log records and
 * OpenInference attributes.
 */
import type { AttributeValue } from '../read-trace.ts';
import type { GenAiSpan } from './call.ts';
import { scalarToString, type ValueMap } from './json-value.ts';

export interface Evaluation {
  /** The evaluated criterion, such as `politeness`. */
  readonly name: string;
  /** A number formatted as a string. Null if there is only a label. */
  readonly score: string | null;
  readonly label: string | null;
  readonly explanation: string | null;
}

export interface ReportedEvaluation {
  readonly evaluation: Evaluation;
  /** The ID of the evaluated response, if the evaluator names it. */
  readonly responseId: string | null;
}

const evaluationEventName = 'gen_ai.evaluation.result';
const indexedKeyPattern = /^evaluations\.(\d+)\.evaluation\.(\w+)$/;

export function readEvaluations({ attributes, events }: GenAiSpan): ReportedEvaluation[] {
  const fieldsByIndex = new Map<string, Map<string, AttributeValue>>();
  for (const [key, value] of attributes) {
    const [, index, field] = indexedKeyPattern.exec(key) ?? [];
    if (index === undefined || field === undefined) continue;
    const existing = fieldsByIndex.get(index) ?? new Map<string, AttributeValue>();
    fieldsByIndex.set(index, existing.set(field, value));
  }
  // An SDK can copy a log record to a span event, which then has the same time. Count the two once.
  const distinctEvents = new Map<string, ReportedEvaluation>();
  for (const { name, attributes: eventAttributes, timeUnixNano } of events) {
    if (name !== evaluationEventName) continue;
    const fields = new Map(eventAttributes);
    const report = {
      evaluation: toEvaluation(fields, {
        name: 'gen_ai.evaluation.name',
        score: 'gen_ai.evaluation.score.value',
        label: 'gen_ai.evaluation.score.label',
        explanation: 'gen_ai.evaluation.explanation',
      }),
      responseId: scalarToString(fields.get('gen_ai.response.id')),
    };
    distinctEvents.set(`${timeUnixNano} ${JSON.stringify(report)}`, report);
  }
  return [
    ...distinctEvents.values(),
    ...Array.from(fieldsByIndex.values(), (fields) => ({
      evaluation: toEvaluation(fields, { name: 'name', score: 'score', label: 'label', explanation: 'explanation' }),
      responseId: null,
    })),
  ];
}

const toEvaluation = (fields: ValueMap, keys: Readonly<Record<keyof Evaluation, string>>): Evaluation => ({
  name: scalarToString(fields.get(keys.name)) ?? '',
  score: scalarToString(fields.get(keys.score)),
  label: scalarToString(fields.get(keys.label)),
  explanation: scalarToString(fields.get(keys.explanation)),
});
