/** The cookies of people who sign in. No script can read them, and no page of another site makes a browser send them. */
import type { IncomingHttpHeaders } from 'node:http';

/** Browsers drop what is longer, with its name and attributes. */
export const cookieLengthMax = 4_096;

/** With such a prefix, browsers take the cookie only from this host over TLS, so no other one can set it. */
export function cookieNames(url: string): { readonly session: string; readonly signIn: string } {
  const { protocol, pathname } = new URL(url);
  const prefix = protocol === 'http:' ? '' : pathname === '/' ? '__Host-' : '__Secure-';
  return { session: `${prefix}quorate-session`, signIn: `${prefix}quorate-sign-in` };
}

export interface Cookie {
  readonly name: string;
  /** '': the browser forgets it. */
  readonly value: string;
  readonly seconds: number;
  /** `Lax`: also when another site leads here, as an issuer does. */
  readonly sameSite: 'Strict' | 'Lax';
}

export function cookieText({ name, value, seconds, sameSite }: Cookie, url: string): string {
  const { protocol, pathname } = new URL(url);
  const secure = protocol === 'https:' ? '; Secure' : '';
  return `${name}=${value}; Path=${pathname}; Max-Age=${Math.floor(seconds)}; HttpOnly; SameSite=${sameSite}${secure}`;
}

export function cookieIn({ cookie = '' }: IncomingHttpHeaders, name: string): string | null {
  const found = cookie.split(';').find((one) => one.trimStart().startsWith(`${name}=`));
  return found === undefined ? null : found.trim().slice(name.length + 1);
}
