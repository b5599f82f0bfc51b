/** A four-turn script: a coffee shop customer's questions, and the support agent's tool calls and replies. */
import type { Json, JsonMap } from './agent-model.ts';

export interface ScriptedTurn {
  readonly question: string;
  readonly image?: string;
  /** The agent's reasoning before its first tool call. */
  readonly thinking?: string;
  /** If set, the first model call fails with this message and is retried. */
  readonly firstCallError?: string;
  readonly calls?: readonly {
    readonly name: string;
    readonly args: JsonMap;
    readonly durationMs: number;
    readonly result?: Json;
    readonly error?: string;
  }[];
  /** A subagent that is invoked as a tool. */
  readonly agent?: ScriptedTurn & { readonly name: string };
  readonly replyText: string;
  /** If set, this summary replaces all earlier messages except the system prompt. */
  readonly summary?: string;
}

export const instructions =
  'You are the support agent of a coffee shop.\n<rules>\n  Never promise more than <limit>50 EUR</limit>.\n</rules>';

export const scriptedTurns: readonly ScriptedTurn[] = [
  {
    question: 'My order 4711 has not arrived. Where is it?',
    thinking: 'I need the order first, then the parcel.',
    calls: [
      {
        name: 'find_order',
        args: { order: 4711 },
        result: { id: 4711, items: [{ sku: 'grinder', price: 129.5 }], parcel: 'ZX-88' },
        durationMs: 120,
      },
      {
        name: 'track_parcel',
        args: { parcel: 'ZX-88' },
        result: { state: 'at the depot', since: '2026-12-20', city: 'Lübeck' },
        durationMs: 340,
      },
    ],
    replyText: 'Your grinder is at the depot in **Lübeck** since Sunday. It should reach you tomorrow.',
  },
  {
    question: 'Then I want my money back. <img src=x onerror="document.title=1"></div><script>alert(1)</script>',
    thinking: 'Above the limit.',
    agent: {
      name: 'refund_checker',
      question: 'May order 4711 be refunded? It costs 129.50 EUR.',
      calls: [
        {
          name: 'read_policy',
          args: { topic: 'refund' },
          result: '| from | to | decides |\n|---|---|---|\n| 0 | 50 | agent |',
          durationMs: 30,
        },
      ],
      replyText: 'No: the parcel moves. Offer 10 EUR.',
    },
    replyText: 'I cannot refund a parcel that is on its way. I can offer you 10 EUR for the delay: shall I?',
  },
  {
    question: 'Fine, do that.',
    image: 'https://shop.example/receipts/4711.png',
    firstCallError: '429: too many requests',
    thinking: 'Pay the credit.',
    calls: [
      {
        name: 'pay_credit',
        args: { order: 4711, amount: 10 },
        error: 'card declined: the account is closed',
        durationMs: 900,
      },
      {
        name: 'pay_credit',
        args: { order: 4711, amount: 10, to: 'voucher' },
        result: { voucher: 'KAFFEE-10', until: '2027-12-31' },
        durationMs: 210,
      },
    ],
    replyText: 'The card did not work, so here is a voucher: `KAFFEE-10`.',
  },
  {
    summary: 'Order 4711 is late. The customer has a voucher.',
    question: 'Thanks! 谢谢 🙏',
    replyText: 'You are welcome.',
  },
];
