# Tells the tests where `.ci/install` has put their programs. To run such tests by hand, read it into your shell:
#
#     . .ci/env.sh

# The cache is outside the clone, so that only the first run fills it.
CARGO_TARGET_DIR="$(realpath -m "${CARGO_TARGET_DIR:-$HOME/.cache/seriatim-target}")"
export CARGO_TARGET_DIR
export SERIATIM_POSTGRES15="${SERIATIM_POSTGRES15:-/usr/lib/postgresql/15/bin}"
export SERIATIM_PYTHON="$CARGO_TARGET_DIR/python/bin/python"
export SERIATIM_OLD_PYTHON="$CARGO_TARGET_DIR/old-python/bin/python"
export SERIATIM_NODE_MODULES="$CARGO_TARGET_DIR/node/node_modules"
export SERIATIM_JDBC="${SERIATIM_JDBC:-/usr/share/java/postgresql.jar}"
export SERIATIM_RUBY="${SERIATIM_RUBY:-ruby}"
export PATH="$CARGO_TARGET_DIR/checkers/bin:$CARGO_TARGET_DIR/debian/usr/bin:$CARGO_TARGET_DIR/debian/usr/sbin:$PATH"
