/** The call graph of a fictional bank: its services, and the steps that each operation performs. */

/** A call to an uninstrumented system, such as a database. */
export interface LeafCall {
  readonly name: string;
  /** The called address. `{service}` is replaced with the name of the caller. */
  readonly to: string;
  readonly ms: number;
}

export interface ServiceCall {
  readonly service: string;
  readonly operation: string;
  /** The probability that the call is made. */
  readonly share: number;
  /** If set, the call is a message sent through this queue topic. */
  readonly topic?: string;
}

export type Step = LeafCall | ServiceCall | { readonly all: readonly ServiceCall[] };

function query(statement: string, ms = 2): LeafCall {
  const [verb = ''] = statement.split(' ');
  const table = /(?:FROM|INTO|UPDATE) (\w+)/.exec(statement)?.[1] ?? '';
  return { name: `${verb} ${table}`.trim(), to: 'pg-{service}.bank.svc', ms };
}
const cache = (): LeafCall => ({ name: 'GET', to: 'redis.bank.svc', ms: 0.4 });
const call = (service: string, operation: string, share = 1): ServiceCall => ({ service, operation, share });
const external = (to: string, name: string, ms: number): LeafCall => ({ name, to, ms });
const parallel = (...steps: readonly ServiceCall[]): Step => ({ all: steps });
const publish = (topic: string, service: string, operation: string): ServiceCall => ({
  ...{ service, operation, share: 1, topic },
});

export type Operations = Readonly<Record<string, readonly Step[]>>;

export const bank: Readonly<Record<string, Operations>> = {
  'mobile-gateway': {
    'GET /home': [
      call('auth', 'POST /verify'),
      parallel(
        call('accounts', 'GET /accounts'),
        call('cards', 'GET /cards'),
        call('customers', 'GET /customers/{id}'),
      ),
    ],
    'POST /transfers': [call('auth', 'POST /verify'), call('payments', 'POST /payments')],
    'GET /accounts/{id}/transactions': [
      call('auth', 'POST /verify'),
      call('accounts', 'GET /accounts/{id}/transactions'),
    ],
  },
  'web-gateway': {
    'GET /statements/{month}': [call('auth', 'POST /verify'), call('statements', 'GET /statements/{month}')],
    'POST /card-payments': [call('cards', 'POST /authorisations')],
    'GET /loans/offers': [call('auth', 'POST /verify'), call('loans', 'GET /offers')],
    'GET /search': [call('auth', 'POST /verify'), call('search', 'GET /search')],
  },
  auth: { 'POST /verify': [cache()] },
  accounts: {
    'GET /accounts': [query('SELECT FROM accounts', 3), call('ledger', 'GET /balances')],
    'GET /accounts/{id}/transactions': [
      query('SELECT FROM accounts'),
      call('ledger', 'GET /entries'),
      call('fx-rates', 'GET /rates', 0.3),
    ],
  },
  ledger: {
    'GET /balances': [query('SELECT FROM balances', 4)],
    'GET /entries': [query('SELECT FROM entries', 9)],
    'POST /entries': [
      query('BEGIN', 0.3),
      query('INSERT INTO entries', 5),
      query('UPDATE balances', 4),
      query('COMMIT', 3),
    ],
  },
  cards: {
    'GET /cards': [query('SELECT FROM cards', 3)],
    'POST /authorisations': [
      query('SELECT FROM cards', 2),
      parallel(call('fraud', 'POST /score'), call('limits', 'POST /check')),
      call('ledger', 'POST /entries'),
    ],
  },
  customers: { 'GET /customers/{id}': [cache(), query('SELECT FROM customers')] },
  payments: {
    'POST /payments': [
      call('limits', 'POST /check'),
      call('fraud', 'POST /score'),
      call('fx-rates', 'GET /rates', 0.4),
      call('ledger', 'POST /entries'),
      query('INSERT INTO payments', 4),
      publish('payments.booked', 'notifications', 'payments.booked process'),
    ],
  },
  fraud: { 'POST /score': [cache(), query('SELECT FROM signals', 5)] },
  limits: { 'POST /check': [query('SELECT FROM limits', 2)] },
  'fx-rates': { 'GET /rates': [cache()] },
  notifications: {
    'payments.booked process': [query('SELECT FROM devices', 2), external('push.example', 'POST', 40)],
  },
  statements: { 'GET /statements/{month}': [call('ledger', 'GET /entries'), call('documents', 'POST /render')] },
  documents: { 'POST /render': [query('SELECT FROM templates', 2), external('objects.example', 'PUT', 25)] },
  loans: {
    'GET /offers': [
      call('customers', 'GET /customers/{id}'),
      external('bureau.example', 'GET', 120),
      query('SELECT FROM products', 3),
    ],
  },
  search: { 'GET /search': [query('SELECT FROM documents', 14), call('accounts', 'GET /accounts', 0.5)] },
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
