/** The call graph of a fictional bank: its services, and the steps that each operation performs. */

/** A call to an uninstrumented system, such as a database. */
export interface LeafCall {
  readonly name: string;
  /** The called address. `{service}` is replaced with the name of the caller. */
  readonly to: string;
  readonly medianMs: number;
}

export interface ServiceCall {
  readonly service: string;
  readonly operation: string;
  /** The probability that the call is made. */
  readonly probability: number;
  /** If set, the call is a message sent through this queue topic. */
  readonly topic?: string;
}

export type Step = LeafCall | ServiceCall | { readonly all: readonly ServiceCall[] };

function databaseQuery(statement: string, medianMs = 2): LeafCall {
  const [verb = ''] = statement.split(' ');
  const table = /(?:FROM|INTO|UPDATE) (\w+)/.exec(statement)?.[1] ?? '';
  return { name: `${verb} ${table}`.trim(), to: 'pg-{service}.bank.svc', medianMs };
}
const cacheRead = (): LeafCall => ({ name: 'GET', to: 'redis.bank.svc', medianMs: 0.4 });
const serviceCall = (service: string, operation: string, probability = 1): ServiceCall => ({
  service,
  operation,
  probability,
});
const externalCall = (to: string, name: string, medianMs: number): LeafCall => ({ name, to, medianMs });
const parallel = (...steps: readonly ServiceCall[]): Step => ({ all: steps });
const publish = (topic: string, service: string, operation: string): ServiceCall => ({
  ...{ service, operation, probability: 1, topic },
});

export type StepsByOperation = Readonly<Record<string, readonly Step[]>>;

export const bankServices: Readonly<Record<string, StepsByOperation>> = {
  'mobile-gateway': {
    'GET /home': [
      serviceCall('auth', 'POST /verify'),
      parallel(
        serviceCall('accounts', 'GET /accounts'),
        serviceCall('cards', 'GET /cards'),
        serviceCall('customers', 'GET /customers/{id}'),
      ),
    ],
    'POST /transfers': [serviceCall('auth', 'POST /verify'), serviceCall('payments', 'POST /payments')],
    'GET /accounts/{id}/transactions': [
      serviceCall('auth', 'POST /verify'),
      serviceCall('accounts', 'GET /accounts/{id}/transactions'),
    ],
  },
  'web-gateway': {
    'GET /statements/{month}': [
      serviceCall('auth', 'POST /verify'),
      serviceCall('statements', 'GET /statements/{month}'),
    ],
    'POST /card-payments': [serviceCall('cards', 'POST /authorisations')],
    'GET /loans/offers': [serviceCall('auth', 'POST /verify'), serviceCall('loans', 'GET /offers')],
    'GET /search': [serviceCall('auth', 'POST /verify'), serviceCall('search', 'GET /search')],
  },
  auth: { 'POST /verify': [cacheRead()] },
  accounts: {
    'GET /accounts': [databaseQuery('SELECT FROM accounts', 3), serviceCall('ledger', 'GET /balances')],
    'GET /accounts/{id}/transactions': [
      databaseQuery('SELECT FROM accounts'),
      serviceCall('ledger', 'GET /entries'),
      serviceCall('fx-rates', 'GET /rates', 0.3),
    ],
  },
  ledger: {
    'GET /balances': [databaseQuery('SELECT FROM balances', 4)],
    'GET /entries': [databaseQuery('SELECT FROM entries', 9)],
    'POST /entries': [
      databaseQuery('BEGIN', 0.3),
      databaseQuery('INSERT INTO entries', 5),
      databaseQuery('UPDATE balances', 4),
      databaseQuery('COMMIT', 3),
    ],
  },
  cards: {
    'GET /cards': [databaseQuery('SELECT FROM cards', 3)],
    'POST /authorisations': [
      databaseQuery('SELECT FROM cards', 2),
      parallel(serviceCall('fraud', 'POST /score'), serviceCall('limits', 'POST /check')),
      serviceCall('ledger', 'POST /entries'),
    ],
  },
  customers: { 'GET /customers/{id}': [cacheRead(), databaseQuery('SELECT FROM customers')] },
  payments: {
    'POST /payments': [
      serviceCall('limits', 'POST /check'),
      serviceCall('fraud', 'POST /score'),
      serviceCall('fx-rates', 'GET /rates', 0.4),
      serviceCall('ledger', 'POST /entries'),
      databaseQuery('INSERT INTO payments', 4),
      publish('payments.booked', 'notifications', 'payments.booked process'),
    ],
  },
  fraud: { 'POST /score': [cacheRead(), databaseQuery('SELECT FROM signals', 5)] },
  limits: { 'POST /check': [databaseQuery('SELECT FROM limits', 2)] },
  'fx-rates': { 'GET /rates': [cacheRead()] },
  notifications: {
    'payments.booked process': [databaseQuery('SELECT FROM devices', 2), externalCall('push.example', 'POST', 40)],
  },
  statements: {
    'GET /statements/{month}': [serviceCall('ledger', 'GET /entries'), serviceCall('documents', 'POST /render')],
  },
  documents: {
    'POST /render': [databaseQuery('SELECT FROM templates', 2), externalCall('objects.example', 'PUT', 25)],
  },
  loans: {
    'GET /offers': [
      serviceCall('customers', 'GET /customers/{id}'),
      externalCall('bureau.example', 'GET', 120),
      databaseQuery('SELECT FROM products', 3),
    ],
  },
  search: {
    'GET /search': [databaseQuery('SELECT FROM documents', 14), serviceCall('accounts', 'GET /accounts', 0.5)],
  },
};

/** The operations that customers request, with their relative weights. */
export const entryPoints: readonly (readonly [readonly [service: string, operation: string], number])[] = [
  [['mobile-gateway', 'GET /home'], 34],
  [['mobile-gateway', 'POST /transfers'], 14],
  [['mobile-gateway', 'GET /accounts/{id}/transactions'], 18],
  [['web-gateway', 'GET /statements/{month}'], 8],
  [['web-gateway', 'POST /card-payments'], 14],
  [['web-gateway', 'GET /loans/offers'], 6],
  [['web-gateway', 'GET /search'], 6],
];
