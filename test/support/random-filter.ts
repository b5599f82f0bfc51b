/** Generates random filters over the spans of shop-model.ts, each in both TraceQL and Quorate's query language. */
import type { SeededRandom } from './seeded-random.ts';

export interface FilterPair {
  readonly traceql: string;
  readonly native: string;
}

const services = ['frontend', 'cart', 'checkout', 'catalog', 'payment', 'shipping', 'email', 'unknown'];
const operations = ['GET /home/{id}', 'SELECT cart_items', 'cart.v1.GetCart', 'nothing'];
const stringAttributes = {
  'user.tier': ['free', 'gold'],
  geo: ['DE', 'JP'],
  'db.system': ['postgresql'],
  tenant: ['t1', 't7'],
};
const numberAttributes = { 'http.status': [200, 404, 500], 'rpc.code': [0, 14], 'db.rows': [10, 300], thread: [3, 30] };
const keys = [...Object.keys(stringAttributes), ...Object.keys(numberAttributes), 'cached', 'canary', 'http.route'];
const durations = ['1ms', '10ms', '80ms', '1s'];

function randomCondition(random: SeededRandom): FilterPair {
  const pickFrom = <Value>(values: Readonly<Record<string, readonly Value[]>>): [string, Value] => {
    const key = random.pick(Object.keys(values));
    return [key, random.pick(values[key] ?? [])];
  };
  const generators: readonly (() => FilterPair)[] = [
    () => {
      const [service, operator] = [random.pick(services), random.pick(['=', '!='])];
      return { traceql: `resource.service.name ${operator} "${service}"`, native: `service${operator}${service}` };
    },
    () => {
      const operation = random.pick(operations);
      return { traceql: `name = "${operation}"`, native: `operation:"${operation}"` };
    },
    () => {
      const kind = random.pick(['server', 'client', 'producer', 'consumer']);
      return { traceql: `kind = ${kind}`, native: `kind:${kind}` };
    },
    () => ({ traceql: 'status = error', native: 'error' }),
    () => ({ traceql: 'nestedSetParent < 0', native: 'root' }),
    () => {
      const [operator, duration] = [random.pick(['>', '>=', '<', '<=']), random.pick(durations)];
      return { traceql: `duration ${operator} ${duration}`, native: `${operator}${duration}` };
    },
    () => {
      const [[key, text], operator] = [pickFrom(stringAttributes), random.pick(['=', '!='])];
      return { traceql: `span.${key} ${operator} "${text}"`, native: `${key}${operator}"${text}"` };
    },
    () => {
      const [[key, number], operator] = [pickFrom(numberAttributes), random.pick(['=', '!=', '>', '>=', '<', '<='])];
      return { traceql: `span.${key} ${operator} ${number}`, native: `${key}${operator}${number}` };
    },
    () => {
      const [key, isPresent] = [random.pick(keys), random.below(2) === 0];
      return { traceql: `span.${key} ${isPresent ? '!=' : '='} nil`, native: `${isPresent ? '' : '-'}${key}=*` };
    },
    () => {
      const pattern = random.pick(['.*cart.*', '/h.*', '/(cart|home)/.*']);
      return {
        traceql: `span.http.route =~ "${pattern}"`,
        native: `http.route=/^(${pattern.replaceAll('/', '\\/')})$/`,
      };
    },
  ];
  return random.pick(generators)();
}

function randomExpression(random: SeededRandom, depth: number): FilterPair {
  const choice = depth === 0 ? 0 : random.below(6);
  if (choice < 2) return randomCondition(random);
  const left = randomExpression(random, depth - 1);
  if (choice === 2) return { traceql: `!(${left.traceql})`, native: `-(${left.native})` };
  const right = randomExpression(random, depth - 1);
  return choice < 5
    ? { traceql: `(${left.traceql} && ${right.traceql})`, native: `(${left.native} ${right.native})` }
    : { traceql: `(${left.traceql} || ${right.traceql})`, native: `(${left.native} or ${right.native})` };
}

export function randomFilter(random: SeededRandom): FilterPair {
  const { traceql, native } = randomExpression(random, 3);
  return { traceql: `{ ${traceql} }`, native };
}
