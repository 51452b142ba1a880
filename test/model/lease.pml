/*
 * The lease of one grant: its holder's guard, the leaders, and the guards that consent.
 * docs/dev/decisions/0047-pause.md has the rules. Each NO_... macro removes one of them.
 *
 * Time is kept as countdowns, so the search is exhaustive for runs of any length. A message has the
 * rest of the lease that it would give. It is lost or late if its receiver does not take it.
 *
 * Raft is assumed: one leader at a time acknowledges and commits. A daemon that hangs takes no step,
 * and one that exits resigns. The guard acts when a deadline is due, which I5 requires. Clock rates,
 * maintenance mode and false proofs are left to the simulator.
 */

#define LEASE 2

/* Node 0 is the holder. Node 2 joins later, and the holder never learns of it. */
#define NEWCOMER 2
#define NOBODY 3

mtype = { running, paused, killed, none, open, closed };

/* The replicated state. */
mtype fence = none;
bool releasing;
bool leaseOver;   /* committed for the open fence, so another node may get the service */
bool finalized;   /* level 20 */
bool newcomerVotes;

/* The nodes. */
bool older = true;    /* node 1 has a version without pauses and without the lock */
bool olderGuard;      /* so has the holder's guard */
bool listsNewcomer;   /* the guard of node 1 has another list of members than the holder */
byte leader = NOBODY;
byte leaderWait;      /* until the leader counts the lease as over */

/* The holder. */
mtype container = running;
byte lease = LEASE;
byte extension;       /* by consent */
bool knowsPause;      /* lost when the guard restarts */
bool forbidden;       /* a fence or a release was ordered before the pause began */

/* Messages. */
byte beat, ack, question;
bool beatPaused, ackPaused, ackRenews;
bool consents[2];

#define mayRun (lease > 0 || extension > 0)
#define ordered (fence != none || releasing)
#define leaderIsOlder (leader == 1 && older)

#ifdef NO_LEVEL
#define hasLevel true
#else
#define hasLevel finalized
#endif

#ifdef NO_LOCK
#define locked(n) false
#else
#define locked(n) (leader == n && !leaderIsOlder)
#endif

#if defined(NO_CLOSED_FENCE)
#define mayResume (!releasing)
#elif defined(NO_RELEASE)
#define mayResume (fence == none)
#else
#define mayResume (!ordered)
#endif

inline countDown(t) { t = (t > 0 -> t - 1 : 0) }
inline dropBeat() { beat = 0; beatPaused = false }
inline dropAck() { ack = 0; ackPaused = false; ackRenews = false }
inline dropQuestion() { question = 0; consents[0] = false; consents[1] = false }
inline kill() { container = killed; knowsPause = false; forbidden = false }

inline tick() {
	countDown(lease); countDown(extension); countDown(leaderWait);
	countDown(beat); countDown(ack); countDown(question);
	if :: beat == 0 -> dropBeat() :: else fi;
	if :: ack == 0 -> dropAck() :: else fi;
	if :: question == 0 -> dropQuestion() :: else fi;
	if
	:: container == running && !mayRun && hasLevel && !olderGuard ->
		container = paused;
		knowsPause = true;
		forbidden = ordered;
		/* The guard compares times, so the messages of an earlier pause don't count. */
		beatPaused = false;
		ackPaused = false
	:: container == running && !mayRun && (!hasLevel || olderGuard) -> kill()
	:: else
	fi
}

inline elect(n) {
	leader = n;
#ifndef NO_BARRIER
	leaderWait = LEASE
#endif
}

inline acknowledge() {
	/* An older version rejects such a heartbeat, and would take the holder for silent. */
	assert(!(beatPaused && leaderIsOlder));
	ack = beat;
	ackPaused = beatPaused;
	ackRenews = fence != open && (!beatPaused || mayResume);
	if :: ackRenews -> leaderWait = LEASE :: else fi;
	dropBeat()
}

inline resume() {
	assert(container == paused && !forbidden);
#ifdef NEVER_RESUMES
	assert(false);
#endif
	container = running;
	knowsPause = false
}

inline receiveAck() {
	if :: ackRenews -> lease = ack; extension = 0 :: else fi;
	if
#ifdef NO_FRESH_ACK
	:: knowsPause && ackRenews -> resume()
#else
	:: knowsPause && ackRenews && ackPaused -> resume()
#endif
	:: knowsPause && !ackRenews -> kill()
	:: else
	fi;
	dropAck()
}

inline extend() {
	if
	:: container == running && mayRun -> extension = question
#ifdef NO_LIVE_LEASE
	:: container == paused -> extension = question; container = running; knowsPause = false
#endif
	:: else
	fi;
	dropQuestion()
}

/* guard.leases keeps the lease, and the run's marks keep the pause. */
inline restartGuard() {
	olderGuard = false;
	extension = 0;
	dropBeat(); dropAck(); dropQuestion();
	if
	:: container == running && lease == 0 -> container = paused; forbidden = ordered
	:: else
	fi;
#ifdef NO_MARK
	knowsPause = container == paused && lease == 0
#else
	knowsPause = container == paused
#endif
}

inline promoteNewcomer() {
#ifndef NO_MEMBER_LIST
	listsNewcomer = true;
#endif
	newcomerVotes = true
}

active proctype cluster() {
	if :: olderGuard = true :: skip fi;
	do
	:: d_step { tick() }

	/* The holder's guard. A stop or the limit of a pause may kill the container at any time. */
	:: d_step { container != killed -> beat = LEASE; beatPaused = knowsPause }
	:: d_step { ack > 0 -> receiveAck() }
	:: d_step { container != killed -> kill() }
	:: d_step { restartGuard() }

	/* The consent. */
	:: d_step { hasLevel && !olderGuard && container != killed -> dropQuestion(); question = LEASE }
	:: d_step { question > 0 && !locked(0) -> consents[0] = true }
	:: d_step { question > 0 && !locked(1) && !listsNewcomer -> consents[1] = true }
#ifdef NO_UNANIMITY
	:: d_step { consents[0] || consents[1] -> extend() }
#else
	:: d_step { consents[0] && consents[1] -> extend() }
#endif

	/* Elections and upgrades. */
	:: d_step { leader == NOBODY -> elect(0) }
	:: d_step { leader == NOBODY -> elect(1) }
	:: d_step { leader == NOBODY && newcomerVotes -> elect(NEWCOMER) }
	:: d_step { leader != NOBODY -> leader = NOBODY; leaderWait = 0 }
	:: d_step { leader != 1 && !finalized -> older = !older }
	:: d_step { leader != NOBODY && !older -> finalized = true }
	:: d_step { leader == 1 -> promoteNewcomer() }

	/* The leader. A fence may fail and be closed at any stage. */
	:: d_step { leader != NOBODY && beat > 0 -> acknowledge() }
	:: d_step { leader != NOBODY -> releasing = true }
	:: d_step { leader != NOBODY -> fence = open }
	:: d_step { leader != NOBODY && fence == open && leaderWait == 0 -> leaseOver = true }
	:: d_step { leader != NOBODY && fence == open -> fence = closed }

	:: d_step {
		/* I5: once a leader has counted the lease as over, this run never runs again. */
		assert(!(leaseOver && container == running));
		/* No container stays frozen without its guard's knowledge. */
		assert(knowsPause == (container == paused));
#ifdef NEVER_EXTENDS
		assert(!(container == running && lease == 0));
#endif
	}
	od
}
