/** Lookups in the steps of an agent run. Steps are identified by their index. */
import { noIndex, getSpanId, type Trace } from '../trace.ts';
import type { AgentRun } from './agent-run.ts';

/** Returns the step of the span or of its nearest ancestor that has one, or `noIndex`. */
export function findStepForSpan({ steps }: AgentRun, trace: Trace, span: number): number {
  const stepBySpanId = new Map(steps.map(({ spanId }, stepIndex) => [spanId, stepIndex]));
  for (let ancestor = span; ancestor !== noIndex; ancestor = trace.parent[ancestor] as number) {
    const stepIndex = stepBySpanId.get(getSpanId(trace, ancestor));
    if (stepIndex !== undefined) return stepIndex;
  }
  return noIndex;
}

/** Returns the tool steps that enclose a step, innermost first. */
export function getEnclosingTools({ steps }: AgentRun, stepIndex: number): number[] {
  const toolSteps: number[] = [];
  for (
    let ancestor = steps[stepIndex]?.inside ?? noIndex;
    ancestor !== noIndex;
    ancestor = steps[ancestor]?.inside ?? noIndex
  )
    toolSteps.push(ancestor);
  return toolSteps;
}
