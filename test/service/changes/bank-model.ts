/** The services of a bank, and what each does for a request. */

export interface Leaf {
  readonly name: string;
  /** Where the call goes. `{service}` stands for the caller. */
  readonly to: string;
  readonly ms: number;
}

export interface ServiceCall {
  readonly service: string;
  readonly operation: string;
  /** How often it happens. */
  readonly share: number;
  /** Sent through a queue. */
  readonly topic?: string;
}

export type Step = Leaf | ServiceCall | { readonly all: readonly ServiceCall[] };

function query(statement: string, ms = 2): Leaf {
  const [verb = ''] = statement.split(' ');
  const table = /(?:FROM|INTO|UPDATE) (\w+)/.exec(statement)?.[1] ?? '';
  return { name: `${verb} ${table}`.trim(), to: 'pg-{service}.bank.svc', ms };
}
const cache = (): Leaf => ({ name: 'GET', to: 'redis.bank.svc', ms: 0.4 });
const call = (service: string, operation: string, share = 1): ServiceCall => ({ service, operation, share });
const outside = (to: string, name: string, ms: number): Leaf => ({ name, to, ms });
const all = (...steps: readonly ServiceCall[]): Step => ({ all: steps });
const publish = (topic: string, service: string, operation: string): ServiceCall => ({
  ...{ service, operation, share: 1, topic },
});

export type Operations = Readonly<Record<string, readonly Step[]>>;

export const bank: Readonly<Record<string, Operations>> = {
  'mobile-gateway': {
    'GET /home': [
      call('auth', 'POST /verify'),
      all(call('accounts', 'GET /accounts'), call('cards', 'GET /cards'), call('customers', 'GET /customers/{id}')),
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
      all(call('fraud', 'POST /score'), call('limits', 'POST /check')),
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
    'payments.booked process': [query('SELECT FROM devices', 2), outside('push.example', 'POST', 40)],
  },
  statements: { 'GET /statements/{month}': [call('ledger', 'GET /entries'), call('documents', 'POST /render')] },
  documents: { 'POST /render': [query('SELECT FROM templates', 2), outside('objects.example', 'PUT', 25)] },
  loans: {
    'GET /offers': [
      call('customers', 'GET /customers/{id}'),
      outside('bureau.example', 'GET', 120),
      query('SELECT FROM products', 3),
    ],
  },
  search: { 'GET /search': [query('SELECT FROM documents', 14), call('accounts', 'GET /accounts', 0.5)] },
};

/** What customers ask for, and how often. */
export const entries: readonly (readonly [readonly [service: string, operation: string], number])[] = [
  [['mobile-gateway', 'GET /home'], 34],
  [['mobile-gateway', 'POST /transfers'], 14],
  [['mobile-gateway', 'GET /accounts/{id}/transactions'], 18],
  [['web-gateway', 'GET /statements/{month}'], 8],
  [['web-gateway', 'POST /card-payments'], 14],
  [['web-gateway', 'GET /loans/offers'], 6],
  [['web-gateway', 'GET /search'], 6],
];
