/** A page with one message, for browsers that cannot go on to the web UI. */
import { createHash } from 'node:crypto';
import type { FastifyReply } from 'fastify';

const style =
  ':root{color-scheme:light dark;font:16px/1.5 system-ui,sans-serif}main{max-width:36em;margin:12vh auto;padding:0 16px;overflow-wrap:anywhere}';
const policy = `default-src 'none'; style-src 'sha256-${createHash('sha256').update(style).digest('base64')}'; frame-ancestors 'none'; base-uri 'none'`;

export interface Message {
  readonly status: number;
  readonly title: string;
  readonly sentence: string;
  readonly link: { readonly to: string; readonly words: string };
}

export function sendMessage(reply: FastifyReply, { status, title, sentence: message, link }: Message): FastifyReply {
  const body = `<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>${escaped(title)} · Quorate</title><style>${style}</style>
<main><h1>${escaped(title)}</h1><p>${escaped(message)}</p><p><a href="${escaped(link.to)}">${escaped(link.words)}</a></p></main></html>`;
  return reply
    .code(status)
    .headers({ 'content-security-policy': policy, 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' })
    .type('text/html; charset=utf-8')
    .send(body);
}

const escaped = (text: string): string => text.replaceAll(/[<>&"']/g, (one) => `&#${one.codePointAt(0)};`);
