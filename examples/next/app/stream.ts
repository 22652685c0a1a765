/** The node, and the one stream that this site shows. */
export const NODE_URL = process.env.NODE_URL ?? 'http://127.0.0.1:8080';
export const STREAM = 'show/final';
