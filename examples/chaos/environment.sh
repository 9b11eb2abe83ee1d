# shellcheck shell=bash
# Shared by the check scripts: a directory for logs, a Python environment and a disposable PostgreSQL server.
# BATON_BATOND names the server, with baton-chaos beside it. PYTHON names the interpreter.
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
batond=$(realpath "${BATON_BATOND:-$target/debug/batond}")
mkdir -p "$target/test-logs"
logs=$(mktemp -d "$target/test-logs/chaos-app-XXXXXX")
cd "$(dirname "$(realpath "$0")")" || exit

# PostgreSQL refuses to run as root, and another user may be unable to reach TMPDIR.
scratch=$(mktemp -d /tmp/baton-chaos-XXXXXX)
unprivileged=(env -C "$scratch")
if [ "$(id -u)" -eq 0 ]; then
    chown nobody "$scratch"
    unprivileged+=(setpriv --reuid=nobody --regid=nogroup --clear-groups)
fi
trap '"${unprivileged[@]}" pg_ctl stop -s -m immediate -D data; rm -rf "$scratch"' EXIT
"${PYTHON:-python3}" -m venv --without-pip "$scratch/venv"
pip=("$(command -v python3)" -m pip --python "$scratch/venv" --quiet --disable-pip-version-check)
"${pip[@]}" install -r requirements.txt
PATH=$scratch/venv/bin:$PATH$(printf ':%s' /usr/lib/postgresql/*/bin)

unset "${!PG@}"
PGPORT=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
PGPASSWORD=$(python3 -c 'import secrets; print(secrets.token_hex())' | tee "$scratch/password")
export PGPORT PGPASSWORD PGHOST=$scratch PGUSER=postgres
"${unprivileged[@]}" initdb --no-sync --auth=scram-sha-256 --pwfile=password --username=postgres --encoding=UTF8 data >/dev/null
"${unprivileged[@]}" pg_ctl start -s -D data -l postgres.log -o "-k $scratch -h 127.0.0.1 --fsync=off"

# chaos NAME ARGUMENT...: runs baton-chaos with a database of its own.
chaos() {
    createdb "$1" || return 3
    PGDATABASE=$1 "${batond%/*}/baton-chaos" app --bin "$batond" --out "$logs/$1" --no-explain "${@:2}" &>"$logs/$1.log"
}
