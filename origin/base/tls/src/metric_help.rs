//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_tls_acme_orders_total", "Certificate orders by ACME, by result."),
    (
        "headwater_tls_certificate_expiry_seconds",
        "Unix time at which the certificate expires, by section.",
    ),
    (
        "headwater_tls_certificate_lifetime_seconds",
        "How long that certificate is valid in all, by section.",
    ),
    (
        "headwater_tls_names_without_certificate",
        "Names in [http.tls.acme] for which the node has no valid certificate, by section.",
    ),
    ("headwater_tls_reload_failures_total", "Changed certificate files that could not be used."),
];
