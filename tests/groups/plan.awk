# Assigns tests to the groups of table.txt: awk -v seed=N -f plan.awk table.txt TESTS
#
# TESTS has a name on each line. Each line of the output has a group, a kind, the needs and a text, separated by tabs:
#
#   test, one           a test of this group; one that the seed has picked from another
#   run, full, inside   a command
#   unused, twice       a prefix that selects no test; one that is in the table twice
#
# A test that no prefix matches is in the group "-".

function emit(of, kind, needed, text) {
    print of "\t" kind "\t" needed "\t" text
}

function rest(    text) {
    text = $0
    sub(/^ *[a-z]+ */, "", text)
    return text
}

# Returns the longest prefix of the table that a name starts with.
function longest(name,    size) {
    for (size = length(name); size > 0; size--)
        if (substr(name, 1, size) in group_of)
            return substr(name, 1, size)
    return ""
}

function pick(number,    prefixes, count, i, j, is_used, found, candidates, name) {
    count = split(picks[number], prefixes, " ")
    for (j = 1; j <= count; j++) {
        is_used = 0
        for (i = 1; i <= test_count; i++)
            if (index(tests[i], prefixes[j]) == 1)
                is_used = candidates[found++] = i
        if (!is_used)
            emit(picked_for[number], "unused", "", prefixes[j])
    }
    if (found) {
        name = tests[candidates[seed % found]]
        emit(picked_for[number], "one", needs_of[longest(name)], name)
    }
}

FILENAME == ARGV[1] {
    if ($1 == "group") {
        group = $2
        needs = ""
    } else if ($1 == "needs") {
        needs = rest()
    } else if ($1 == "tests") {
        for (i = 2; i <= NF; i++) {
            if ($i in group_of)
                emit(group, "twice", "", $i)
            group_of[$i] = group
            needs_of[$i] = needs
        }
    } else if ($1 == "one") {
        picks[++pick_count] = rest()
        picked_for[pick_count] = group
    } else if ($1 == "run" || $1 == "full" || $1 == "inside") {
        emit(group, $1, needs, rest())
    } else if (NF && $1 != "need" && $1 !~ /^#/) {
        print FILENAME ", line " FNR ": unknown keyword " $1 >"/dev/stderr"
        is_invalid = 1
    }
    next
}

{
    tests[++test_count] = $0
    prefix = longest($0)
    used[prefix] = 1
    emit(prefix == "" ? "-" : group_of[prefix], "test", needs_of[prefix], $0)
}

END {
    for (prefix in group_of)
        if (!(prefix in used))
            emit(group_of[prefix], "unused", "", prefix)
    for (number = 1; number <= pick_count; number++)
        pick(number)
    exit is_invalid
}
