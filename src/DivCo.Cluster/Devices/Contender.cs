using DivCo.Cluster.Options;

namespace DivCo.Cluster.Devices;

/// <summary>A trial during one call of <see cref="Scheduler.Assign"/>: the seats that it holds, and those that it has got so far.</summary>
internal sealed class Contender(DeviceRequest request, Lease? lease, DeviceMap map, DateTimeOffset now)
{
    // A trial trains for a multiple of the time that its start took, before it...
    private const int StartsToBreakEven = 1; // grows, or pauses for a higher priority
    private const int StartsToPayOff = 10; // moves, or pauses for its own priority
    private const int StartsInTurn = 50; // pauses for an owner who has used as much, or leaves a server

    private static readonly TimeSpan _shortestTurn = TimeSpan.FromMinutes(10);

    /// <inheritdoc cref="Assignment.IsPreempted"/>
    private bool _isPreempted;

    public DeviceRequest Request => request;

    public DeviceFit Fit => field ??= map.GetFit(lease is null ? request : request.On(lease));

    public bool HasLease => lease is not null;

    /// <summary>The seats of the lease that the trial can still use, oldest first.</summary>
    public List<Seat> Held { get; } = [];

    /// <summary>The seats that the trial should have.</summary>
    public List<Seat> Seats { get; } = [];

    /// <summary>The groups in which the trial claims devices.</summary>
    public IReadOnlyList<string> Groups =>
        field ??= Held is [var first, ..] ? [first.Device.Group] : ListGroupsWithoutSeats();

    /// <summary>The trial's claims, in the order of the queue.</summary>
    public List<Claim> Claims { get; } = [];

    /// <summary>True once the trial needs no further claim for its fewest workers.</summary>
    public bool IsDecided { get; set; }

    /// <inheritdoc cref="Assignment.Place"/>
    public int Place => Claims is [var first, ..] ? first.Place : 0;

    /// <inheritdoc cref="Assignment.Wait"/>
    public DeviceWait? Wait { get; set; }

    /// <inheritdoc cref="Assignment.PauseReason"/>
    public string? PauseReason { get; private set; }

    /// <summary>The time for which the trial should train before it makes room for an equal. It must have a lease.</summary>
    public TimeSpan Turn =>
        TimeSpan.FromTicks(Math.Max(_shortestTurn.Ticks, StartsInTurn * lease!.MeasureStart(now).Ticks));

    public bool HasHadItsTurn => lease is not null && now - lease.Since >= Turn;

    public bool MayGrow => lease is null || PauseReason is not null || now >= lease.FindPayoff(StartsToBreakEven);

    public bool MayMove =>
        now >= lease?.FindPayoff(StartsToPayOff)
        && !request.MustRunAlone
        && Seats.Count == request.Max
        && Seats.SequenceEqual(Held);

    public bool IsSpread => Seats.Exists(seat => seat.Server != Seats[0].Server);

    /// <summary>The new seats that the trial can use at once. Further ones stay free for it until it may grow.</summary>
    public IEnumerable<Seat> Added =>
        CanTrain
            ? Seats.Take(MayGrow ? Seats.Count : request.Min).Where(seat => seat.Slots.All(slot => slot.Holder is null))
            : [];

    private bool CanTrain => PauseReason is null && Wait is null;

    public bool IsOn(ServerSlots? server) => Seats.Count > 0 && Seats.Exists(seat => seat.Server == server);

    /// <summary>Returns true if the trial has the workers of a claim, and isn't giving them back.</summary>
    public bool IsRunning(Claim claim) =>
        PauseReason is null && (claim.IsGrowth ? Held.Count >= claim.To : Held.Count > 0);

    /// <summary>Returns the cost of taking one of this trial's devices for a trial with a priority.</summary>
    public Cost GetCost(Slot slot, int priority)
    {
        if (slot.IsNeeded || PauseReason is not null)
        {
            return GetPauseCost(priority);
        }

        return Claims.Find(claim => claim.IsGrowth && claim.To > slot.Worker) is { } growth
            ? new(growth.IsSpare ? Price.Spare : Price.Pause, -growth.Place)
            : new(Price.Spare, long.MinValue);
    }

    /// <summary>Returns the cost of pausing this trial for one with a priority.</summary>
    public Cost GetPauseCost(int priority)
    {
        if (PauseReason is not null)
        {
            return new(Price.Spare, -Place);
        }

        // With too few devices, it doesn't train anyway. Two such trials must not wait for each other.
        if (Held.Count < request.Min)
        {
            return new(Price.Pause, -Place);
        }

        var payoff = lease!.FindPayoff(priority > request.Priority ? StartsToBreakEven : StartsToPayOff);
        return now >= payoff ? new(Price.Pause, -Place) : new(Price.RecentStart, payoff.UtcTicks);
    }

    /// <summary>Keeps held seats that nobody has taken, until the trial has so many. Returns the number that it still lacks.</summary>
    public int KeepUpTo(int workers)
    {
        foreach (var seat in Held)
        {
            var isOwn = Array.TrueForAll(seat.Slots, slot => slot.Taker is null || slot.Taker == this);
            if (PauseReason is null && Seats.Count < workers && isOwn && !seat.IsStranded && !Seats.Contains(seat))
            {
                Occupy(seat);
            }
        }

        return workers - Seats.Count;
    }

    /// <summary>Takes seats, and pauses the trials that can't do without them.</summary>
    public void Take(Offer offer)
    {
        foreach (var slot in offer.Seats.SelectMany(ListBlocked))
        {
            if (slot is { Holder: { } holder, IsNeeded: true })
            {
                holder.Preempt($"{request.TrialId} {ExplainPlaceBefore(holder)}");
            }

            if (slot.Holder is not null && Seats.Count < request.Min)
            {
                Wait ??= new($"waiting for {slot.Holder.Request.TrialId} to hand over {slot.Device.Id}");
            }
        }

        offer.Seats.ForEach(Occupy);
    }

    /// <summary>Keeps later trials from starting on these seats. Their holders train on.</summary>
    public void Reserve(Offer offer)
    {
        var slots = offer.Seats.SelectMany(ListBlocked).ToList();
        slots.ForEach(slot => slot.Reserve());
        var last = slots.MaxBy(slot => slot.GetCost(request.Priority))!.Holder!;
        Wait = DeviceWait.ForHolder(last.Request.TrialId);
    }

    public void Move(Offer home, string reason)
    {
        Pause(reason);
        Seats.Clear();
        home.Seats.ForEach(Occupy);
    }

    public void YieldTo(Quota quota)
    {
        Wait = DeviceWait.ForQuota(request, quota);
        if (HasLease)
        {
            Preempt(quota.DescribeLimit());
        }
    }

    public void YieldToSweep()
    {
        Wait = DeviceWait.ForSweep(request);
        Preempt($"limits.max_concurrent is {request.MaxConcurrent}");
    }

    public void Pause(string reason)
    {
        PauseReason ??= reason;
        Held.ForEach(seat => seat.Server.ForgetOffers());
    }

    /// <summary>Returns why this trial gets devices before another one. The text follows this trial's id.</summary>
    public string ExplainPlaceBefore(Contender other) =>
        other switch
        {
            _ when Place > other.Place => "can use them, while they're too few for this trial",
            _ when request.Priority > other.Request.Priority => "has a higher priority",
            _ when request.MustRunAlone => "must run alone for a while",
            _ when Claims[0].KeepsItsTurn => "would lose state in a pause",
            _ when request.Owner == other.Request.Owner => "was queued earlier",
            _ when Claims[0].Ahead < other.Claims[0].Ahead => "is within its owner's share",
            _ when Claims[0].OwnerUse < other.Claims[0].OwnerUse =>
                "belongs to a user who has recently used fewer devices",
            _ => "has its turn",
        };

    public Assignment ToAssignment()
    {
        var assignment = new Assignment(request)
        {
            Place = Place,
            Wait = Wait,
            PauseReason = PauseReason,
            IsPreempted = _isPreempted,
        };
        if (Held.Count == 0 && Seats.Count == 0)
        {
            return assignment;
        }

        var surplus = Held.FindAll(seat => CanTrain && !Seats.Contains(seat));
        return assignment with
        {
            Held = Held.ConvertAll(seat => seat.Device),
            Added = [.. Added.Select(seat => Array.ConvertAll(seat.Slots, slot => slot.Device))],
            Surplus = surplus.ConvertAll(seat => seat.Device.Id),
            SurplusTaker = surplus.Select(seat => seat.FindTaker()?.Request.TrialId).Max(StringComparer.Ordinal),
        };
    }

    /// <summary>Returns the slots that no other trial may use while this one has a seat.</summary>
    public IEnumerable<Slot> ListBlocked(Seat seat) => request.MustRunAlone ? seat.Server.Slots : seat.Slots;

    /// <summary>If no group has enough devices for a trial that has lost its own, it waits in their group.</summary>
    private List<string> ListGroupsWithoutSeats() => Fit.Groups is [] ? [lease!.Devices[0].Group] : Fit.Groups;

    private void Preempt(string reason)
    {
        _isPreempted |= PauseReason is null;
        Pause(reason);
    }

    private void Occupy(Seat seat)
    {
        Seats.Add(seat);
        foreach (var slot in ListBlocked(seat))
        {
            slot.GiveTo(this);
        }
    }
}
