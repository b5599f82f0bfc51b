/** Lists the values of a field in the selected spans, by evaluating each of their classes once. */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';
import { ScopeReducer } from '../aggregators/reduced-scope.ts';
import { type ColumnParams, defineColumnTask } from '../tasks/column-task.ts';
import type { PartCollector, PartSelection } from '../tasks/part-collector.ts';
import { type ClassFunction, rememberResults } from '../vector/part-classes.ts';
import { Fields } from '../vector/part.ts';
import { ScopeClassifier } from '../vector/scope-classifier.ts';
import type { Scalar, TraceqlField } from './ast.ts';
import { createContext, createContextExpander, type EvalContext, evaluateExpression, toElements } from './evaluate.ts';
import { listScopeKeys } from './field-projection.ts';

export interface TagValueParams extends ColumnParams {
  readonly field: TraceqlField;
  readonly projection: SpanProjection;
  /** The task reads no further class once it has this many values. */
  readonly limit: number;
}

/** Returns a function that lists the values of a field in a span, or in each of its events or links. */
export function compileValueLister(field: TraceqlField): (context: EvalContext) => Scalar[] {
  const expand = createContextExpander([field]);
  return (context) => [...expand(context)].flatMap((expanded) => toElements(evaluateExpression(field, expanded)));
}

/** The approximate heap size of a value in a set, without its characters. */
const valueBytes = 64;

class ValueCollector implements PartCollector<ReadonlySet<Scalar>> {
  memoryBytes = 0;
  readonly #values = new Set<Scalar>();
  readonly #limit: number;
  readonly #fields: Fields;
  readonly #classifier;
  readonly #addClass: ClassFunction<{ readonly scope: BlockScope }>;

  constructor({ field, projection, limit }: TagValueParams) {
    const reducer = new ScopeReducer(listScopeKeys([field]));
    const listValues = compileValueLister(field);
    this.#limit = limit;
    this.#fields = new Fields(projection);
    this.#classifier = new ScopeClassifier((stored) => {
      const { scope, signature } = reducer.reduce(stored);
      return { key: signature, scope };
    });
    const addClass = rememberResults<{ readonly scope: BlockScope }>(({ scope }, bytes, { start, end }) => {
      const { size } = this.#values;
      for (const value of listValues(createContext({ scope, bytes, start, end }))) this.#values.add(value);
      if (this.#values.size > size) this.memoryBytes += valueBytes + bytes.length;
      return 0;
    });
    this.#addClass = (scope, bytes, fields, code) => (this.#isFull ? 0 : addClass(scope, bytes, fields, code));
  }

  get #isFull(): boolean {
    return this.#values.size >= this.#limit;
  }

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    if (this.#isFull) return;
    const classes = yield* part.readClasses(this.#fields, yield* this.#classifier.classify(part));
    yield* classes.resolve(classes.select(mask).used, this.#addClass, 0);
  }

  *finish(): WaitingJob<ReadonlySet<Scalar>> {
    yield;
    return this.#values;
  }
}

export const tagValuesTask = defineColumnTask('tag-values', (params: TagValueParams) => new ValueCollector(params));
