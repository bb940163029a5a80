//! Clients for HTTP and gRPC.
