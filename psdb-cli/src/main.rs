//! The program `psdb`. Its code is a library.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    psdb_cli::main(std::env::args_os().collect(), None).into()
}
