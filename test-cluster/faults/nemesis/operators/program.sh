# The program of all containers of the shop. Its argument is the role: db, migrate, app, web, monitor or backup.
# Each container writes a journal into /shared, a folder of the machine that no fault touches. journal.ts reads it.
role=$1
read -r id </proc/sys/kernel/random/uuid
password=$(cat /run/secrets/password 2>/dev/null)

note() {
  read -r uptime _ </proc/uptime
  echo "$uptime $*" >>"/shared/journals/$id"
}

finish() {
  note exit "$1"
  exit "$1"
}

# Waits in the background, so that a signal is handled at once.
pause() {
  sleep "$1" &
  wait $!
}

trap 'note stop; exit 0' TERM
note start "$SERVICE" "$SLOT" "$TASK" "$NODE" "$RELEASE" "$password"

for folder in /volumes/*; do
  [ -d "$folder" ] || continue
  volume=${folder##*/}
  note found "$volume" "$(cat "$folder/mark" 2>/dev/null)"
  [ "$role" = backup ] && continue
  # Like a database, it initializes an empty volume without asking.
  [ -s "$folder/mark" ] || { echo "$id" >"$folder/mark" && note marked "$volume" "$id"; }
  written=$volume
done

case $role in
backup) finish 0 ;;
migrate)
  [ -e "/shared/broken/$RELEASE" ] && finish 1
  # busybox wget in this image crashes when it resolves a name or has a timeout option.
  for _ in 1 2 3; do
    address=$(timeout 2 nslookup -type=a db 127.0.0.11 | sed -n 's/^Address: \([0-9.]*\)$/\1/p')
    timeout 2 wget -q -O /dev/null "http://$address/$password" && finish 0
    pause 1
  done
  finish 1
  ;;
db)
  # It only answers requests for its password.
  mkdir /dev/shm/www && : >"/dev/shm/www/$password" && httpd -h /dev/shm/www && : >/dev/shm/ready || finish 1
  ;;
esac

case $RELEASE in *-bad) finish 1 ;; esac

count=0
while :; do
  count=$((count + 1))
  # A full disk may take only a part of a record, so each one begins a line.
  if [ -n "$written" ] && printf '\n%s' "$id:$count." >>"/volumes/$written/records"; then
    note wrote "$written" "$id:$count."
  else
    note alive
  fi
  pause 1
done
