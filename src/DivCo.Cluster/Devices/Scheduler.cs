using DivCo.Cluster.Options;

namespace DivCo.Cluster.Devices;

/// <summary>
/// The pure function that assigns all devices. A trial can pause or change its workers between any two steps, and keeps its bits.
/// So running and waiting trials stand in one queue, and each may take the devices of those behind it.
/// </summary>
internal static class Scheduler
{
    /// <summary>Returns an assignment for each request, with its reason.</summary>
    /// <param name="requests">All running and waiting trials.</param>
    /// <param name="leases">The devices that the trials hold now, by the trial's id.</param>
    public static List<Assignment> Assign(
        IReadOnlyCollection<Device> devices,
        IEnumerable<DeviceRequest> requests,
        IReadOnlyDictionary<string, Lease> leases,
        IReadOnlyList<Quota> quotas,
        DateTimeOffset now
    )
    {
        var map = new DeviceMap(devices);
        var allowed = LimitPriorities(requests, quotas).OrderBy(request => request.ArrivedAt);
        var trials = map.AddTrials(allowed, leases, now);
        var ledger = new QuotaLedger(quotas, trials.Where(trial => trial.HasLease));
        var queue = Order(Admit(trials, ledger));
        foreach (var trial in queue)
        {
            GiveMinimum(trial, map, ledger);
        }

        GrowRanges(queue, map, ledger);
        MoveTogether(queue, map);
        AwaitReturns(queue, ledger);
        return trials.ConvertAll(trial => trial.ToAssignment());
    }

    private static IEnumerable<DeviceRequest> LimitPriorities(
        IEnumerable<DeviceRequest> requests,
        IReadOnlyList<Quota> quotas
    )
    {
        var limits = quotas
            .SelectMany(quota => quota.Users.Names, (quota, user) => (user, quota.MaxPriority))
            .ToLookup(limit => limit.user, limit => limit.MaxPriority);
        return from request in requests
            let highest = limits[request.Owner].Min()
            select request.Priority > highest ? request with { Priority = highest.Value } : request;
    }

    /// <summary>Leaves out the trials that couldn't start on any free devices, so that they delay nobody.</summary>
    private static IEnumerable<Contender> Admit(List<Contender> trials, QuotaLedger ledger)
    {
        var admitted = trials.Where(trial => trial.HasLease).CountBy(trial => trial.Request.Sweep).ToDictionary();
        foreach (var trial in trials)
        {
            var request = trial.Request;
            if (!trial.HasLease)
            {
                var others = admitted.GetValueOrDefault(request.Sweep);
                admitted[request.Sweep] = others + 1;
                trial.Wait = ledger.FindFull(request, request.Min) switch
                {
                    { } quota => DeviceWait.ForQuota(request, quota),
                    null when others >= request.MaxConcurrent => DeviceWait.ForSweep(request),
                    null => trial.Fit.Shortage,
                };
            }

            if (trial.Wait is null)
            {
                yield return trial;
            }
        }
    }

    /// <summary>Orders by priority, then by the devices that the owner has further ahead, then by arrival.</summary>
    private static List<Contender> Order(IEnumerable<Contender> trials)
    {
        List<Contender> byPriority = [.. trials.OrderByDescending(trial => trial.Request.Priority)];
        Dictionary<string, int> shares = [];
        foreach (var trial in byPriority)
        {
            trial.OwnerShare = shares.GetValueOrDefault(trial.Request.Owner);
            shares[trial.Request.Owner] = trial.OwnerShare + trial.Request.LeastDevices;
        }

        var queue = byPriority
            .OrderByDescending(trial => trial.Request.Priority)
            .ThenByDescending(trial => trial.Request.MustRunAlone)
            .ThenBy(trial => trial.OwnerShare)
            .ThenBy(trial => trial.LastArrival)
            .ToList();
        foreach (var (index, trial) in queue.Index())
        {
            trial.Place = index + 1;
        }

        return queue;
    }

    /// <summary>Gives a trial its fewest workers: those that it has, and then the cheapest that no trial ahead has got.</summary>
    private static void GiveMinimum(Contender trial, DeviceMap map, QuotaLedger ledger)
    {
        if (ledger.Admit(trial) is { } quota)
        {
            trial.YieldTo(quota);
        }
        else if (TrySeat(trial, map))
        {
            ledger.Grant(trial.Request, trial.Request.Min);
        }
    }

    /// <summary>Returns true if the trial gets its fewest workers in this turn.</summary>
    private static bool TrySeat(Contender trial, DeviceMap map)
    {
        var missing = trial.KeepUpTo(trial.Request.Min);
        if (missing == 0)
        {
            return true;
        }

        switch (map.Find(trial, missing, Price.UnsavedState))
        {
            case { Price: <= Price.Pause } offer:
                trial.Take(offer);
                return true;

            // Their holders can't pause yet. If other trials started there meanwhile, a large trial could wait for ever.
            case { } offer:
                trial.Reserve(offer);
                return false;

            // The trials ahead leave too few devices. Smaller trials borrow these until there are enough.
            case null:
                map.Reopen(trial);
                trial.Wait = map.ExplainWait(trial);
                return false;
        }
    }

    /// <summary>Shares the devices that no waiting trial can use. Within a priority, the trial with the fewest workers grows first.</summary>
    private static void GrowRanges(List<Contender> queue, DeviceMap map, QuotaLedger ledger)
    {
        var growing = new PriorityQueue<Contender, (int, int, int)>();
        queue.ForEach(EnqueueIfInRange);
        while (growing.TryDequeue(out var trial, out _))
        {
            var present = trial.Seats.Count;
            var wanted = trial.Request.FindNextSize(present);
            if (ledger.FindFull(trial.Request, wanted - present) is not null)
            {
                continue;
            }

            var missing = trial.KeepUpTo(wanted);
            if (missing > 0 && trial.MayGrow && map.Find(trial, missing, Price.Spare) is { } offer)
            {
                trial.Take(offer);
            }

            ledger.Grant(trial.Request, trial.Seats.Count - present);
            if (trial.Seats.Count == wanted)
            {
                EnqueueIfInRange(trial);
            }
        }

        void EnqueueIfInRange(Contender trial)
        {
            if (trial.Seats.Count >= trial.Request.Min && trial.Seats.Count < trial.Request.Max)
            {
                growing.Enqueue(trial, (-trial.Request.Priority, trial.Seats.Count, trial.Place));
            }
        }
    }

    /// <summary>Delays new workers until the trials that make room in their quota have given their devices back.</summary>
    private static void AwaitReturns(List<Contender> queue, QuotaLedger ledger)
    {
        foreach (var trial in queue)
        {
            if (trial.Added.Count() is > 0 and var workers && ledger.TryLease(trial.Request, workers) is { } quota)
            {
                trial.Wait = DeviceWait.ForQuota(trial.Request, quota);
            }
        }
    }

    /// <summary>Moves trials to free devices, if that puts them on one server, or empties a server that an autoscaler can stop.</summary>
    private static void MoveTogether(List<Contender> queue, DeviceMap map)
    {
        var needless = map.FindNeedlessServer();
        foreach (var trial in queue.Where(trial => trial.MayMove))
        {
            if (trial.IsSpread && map.FindNewHome(trial) is { } home)
            {
                trial.Move(home, $"it moves to server {home.Server.Name}, which has room for all its workers");
            }
            else if (trial.HasHadItsTurn && trial.IsOn(needless) && map.FindNewHome(trial) is { } other)
            {
                trial.Move(other, $"it moves to server {other.Server.Name}, so that {needless!.Name} becomes idle");
            }
        }
    }
}
