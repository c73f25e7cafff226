/* Reads the JSON pages, and says in a sentence why that has failed. */
/** @import { Pages } from "./json.d.ts" */

/** @typedef {Record<string, string | number | boolean>} Query */

const TIMEOUT_MS = 15_000;

/** @type {Record<number, string>} */
const REFUSALS = {
  400: "The server does not understand this address.",
  403: "The server responds only to the names localhost and 127.0.0.1, unless namesrv.adminAddress is set.",
  404: "This server does not have that part.",
  503: "The server is short of memory.",
};

export class RequestError extends Error {
  /**
   * @param {string} sentence
   * @param {number} [status] That of the response, if there was one.
   */
  constructor(sentence, status) {
    super(sentence);
    this.status = status;
  }
}

/** @param {unknown} error */
export function sentenceOf(error) {
  if (error instanceof RequestError) return error.message;
  reportError(error);
  return "The page cannot read the server's response. Reload it, because the server may have been upgraded.";
}

/**
 * Parameters without a value are left out.
 * @template {keyof Pages} Path
 * @param {Path} path
 * @param {Query} [query]
 * @param {AbortSignal} [signal]
 * @returns {Promise<Pages[Path]>}
 */
export async function get(path, query = {}, signal) {
  const pairs = Object.entries(query).filter(([, value]) => value).map(([name, value]) => [name, String(value)]);
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  let response;
  try {
    response = await fetch(`${path}?${new URLSearchParams(pairs)}`, { signal: signal ? AbortSignal.any([signal, timeout]) : timeout });
    if (response.ok) return await response.json();
  } catch {
    if (timeout.aborted) throw new RequestError(`The server has not responded within ${TIMEOUT_MS / 1000} seconds.`);
    throw new RequestError(response ? "The server's response was cut off." : "The server cannot be reached.");
  }
  throw new RequestError(REFUSALS[response.status] ?? `The server has responded with status ${response.status}.`, response.status);
}
