/**
 * Sign-in cookies. They are HttpOnly and SameSite, so scripts cannot read them and other sites cannot make a browser
 * send them.
 */
import type { IncomingHttpHeaders } from 'node:http';

/** Browsers drop longer cookies. The length includes the name and attributes. */
export const maxCookieLength = 4_096;

/**
 * With a `__Host-` or `__Secure-` prefix, browsers accept a cookie only over TLS. `__Host-` also prevents other hosts
 * from setting it.
 */
export function getCookieNames(baseUrl: string): { readonly session: string; readonly signIn: string } {
  const { protocol, pathname } = new URL(baseUrl);
  const prefix = protocol === 'http:' ? '' : pathname === '/' ? '__Host-' : '__Secure-';
  return { session: `${prefix}quorate-session`, signIn: `${prefix}quorate-sign-in` };
}

export interface Cookie {
  readonly name: string;
  /** Omit `value` and `maxAgeSeconds` to delete the cookie. */
  readonly value?: string;
  readonly maxAgeSeconds?: number;
  /** `Lax` cookies are also sent on navigation from another site, such as the redirect from an issuer. */
  readonly sameSite: 'Strict' | 'Lax';
}

export function formatSetCookie({ name, value = '', maxAgeSeconds = 0, sameSite }: Cookie, baseUrl: string): string {
  const { protocol, pathname } = new URL(baseUrl);
  const secure = protocol === 'https:' ? '; Secure' : '';
  return `${name}=${value}; Path=${pathname}; Max-Age=${Math.floor(maxAgeSeconds)}; HttpOnly; SameSite=${sameSite}${secure}`;
}

export function readCookie({ cookie = '' }: IncomingHttpHeaders, name: string): string | null {
  const pair = cookie.split(';').find((candidate) => candidate.trimStart().startsWith(`${name}=`));
  return pair === undefined ? null : pair.trim().slice(name.length + 1);
}
