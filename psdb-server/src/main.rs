//! The program `psdb-server`. Its code is a library, because `psdb console` needs a part of it.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    psdb_server::main()
}
