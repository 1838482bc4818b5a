# Splits a guide into `steps/N.sh` and their outputs, `steps/N.shown`. A file of the guide is a step that writes the file.
function start() { step++; command = "steps/" step ".sh" }

match($0, /^ *```/) {
    if (kind == "file") print "END_OF_FILE" >command
    # A block in a numbered list is indented.
    indent = RLENGTH - 3
    kind = kind ? "" : $0 ~ /```console$/ ? "console" : "first line"
    next
}
!kind { next }
{ $0 = substr($0, indent + 1) }
kind == "first line" {
    kind = /^# [a-z0-9._-]+\.[a-z]+$/ ? "file" : "other"
    if (kind == "file") { start(); print "cat >" $2 " <<'END_OF_FILE'" >command }
    next
}
kind == "file" { print >command }
kind != "console" { next }
continues { print >command; continues = /\\$/; next }
match($0, /^(\$|n[0-9]#) /) {
    start()
    if (RLENGTH > 2) print "ON=" substr($0, 1, 2) >command
    print substr($0, RLENGTH + 1) >command
    continues = /\\$/
    next
}
{ print >("steps/" step ".shown") }
