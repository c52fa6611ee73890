using DivCo.Cluster.Options;
using DivCo.Sweeps.Settings;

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
        IEnumerable<RecentUse> uses,
        DateTimeOffset now
    )
    {
        var map = new DeviceMap(devices);
        var allowed = LimitPriorities(requests, quotas)
            .Select(request => request.WantsGpuForEachShard ? AskForGpus(request, map, quotas) : request)
            .OrderBy(request => request.ArrivedAt);
        var trials = map.AddTrials(allowed, leases, now);
        var ledger = new QuotaLedger(quotas, trials.Where(trial => trial.HasLease));
        var claims = FairShare.Order(Admit(trials, ledger), devices, uses, now);
        foreach (var claim in claims)
        {
            if (claim.IsGrowth)
            {
                Grow(claim, map, ledger);
            }
            else if (!claim.Trial.IsDecided)
            {
                GiveMinimum(claim, map, ledger);
            }
        }

        KeepUnwanted(claims, ledger);
        var queue = claims.Select(claim => claim.Trial).Distinct().ToList();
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

    /// <summary>Makes a trial wait for one GPU for each shard, or for as many as it could ever get. Shards that share a GPU are slow.</summary>
    private static DeviceRequest AskForGpus(DeviceRequest request, DeviceMap map, IReadOnlyList<Quota> quotas)
    {
        var limit = quotas.Where(quota => quota.Users.Names.Contains(request.Owner)).Min(quota => quota.MaxDevices);
        var gpus = Math.Min(map.GetFit(request).MostGpus, limit ?? int.MaxValue);
        if (gpus <= request.Min)
        {
            return request;
        }

        var workers = WorkerCount.RoundDown(gpus, request.Shards);
        return request with { Min = Math.Max(request.Min, workers), Max = Math.Max(request.Max, workers) };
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
                    null => trial.Fit.Misfit,
                };
            }

            if (trial.Wait is null)
            {
                yield return trial;
            }
        }
    }

    /// <summary>Gives a trial its fewest workers: those that it has, and then the cheapest that no claim ahead has got.</summary>
    private static void GiveMinimum(Claim claim, DeviceMap map, QuotaLedger ledger)
    {
        var trial = claim.Trial;
        trial.Wait = null;
        trial.IsDecided = true;
        if (ledger.Admit(trial) is { } quota)
        {
            trial.YieldTo(quota);
        }
        else if (HasRoomInLaterGroup(claim, map))
        {
            trial.IsDecided = false;
        }
        else if (TrySeat(claim, map))
        {
            ledger.Grant(trial.Request, trial.Request.Min);
        }
    }

    /// <summary>Returns true if the best free devices for a trial are in a group where its claim is still to come.</summary>
    private static bool HasRoomInLaterGroup(Claim claim, DeviceMap map) =>
        claim.Trial.Groups.Count > 1
        && map.Find(claim.Trial, group: null, claim.To, Price.Free) is { } free
        && claim.Trial.Claims.Find(other => other.Group == free.Partition.Group)!.Place > claim.Place;

    /// <summary>Returns true if the trial gets its fewest workers in this turn.</summary>
    private static bool TrySeat(Claim claim, DeviceMap map)
    {
        var trial = claim.Trial;
        var missing = trial.KeepUpTo(claim.To);
        if (missing == 0)
        {
            return true;
        }

        switch (map.Find(trial, claim.Group, missing, Price.RecentStart))
        {
            case { Price: <= Price.Pause } offer:
                trial.Take(offer);
                return true;

            // Their holders can't pause yet. If other trials started there meanwhile, a large trial could wait for ever.
            case { } offer:
                trial.Reserve(offer);
                return false;

            // The claims ahead leave too few devices. Smaller trials borrow these until there are enough.
            case null:
                map.Reopen(claim);
                trial.Wait = map.ExplainWait(trial);
                trial.IsDecided = false;
                return false;
        }
    }

    /// <summary>Gives a range its next size, if it has the one before. A part of that makes no step faster, so it stays open for others.</summary>
    private static void Grow(Claim claim, DeviceMap map, QuotaLedger ledger)
    {
        var trial = claim.Trial;
        if (!claim.IsNext || !ledger.AdmitsGrowth(claim))
        {
            return;
        }

        var missing = trial.KeepUpTo(claim.To);
        var highest = trial.MayGrow ? Price.Pause : Price.Free;
        if (missing > 0 && map.Find(trial, claim.Group, missing, highest) is { } offer)
        {
            trial.Take(offer);
        }

        if (trial.Seats.Count == claim.To)
        {
            ledger.Grant(trial.Request, claim.To - claim.From);
        }
        else
        {
            claim.IsSpare = true;
            map.Reopen(claim);
        }
    }

    /// <summary>Leaves a range the part of its next size that nobody has taken, because a lost worker may come back.</summary>
    private static void KeepUnwanted(List<Claim> claims, QuotaLedger ledger)
    {
        foreach (var claim in claims.Where(claim => claim.IsNext && ledger.AdmitsGrowth(claim)))
        {
            claim.Trial.KeepUpTo(claim.To);
            ledger.Grant(claim.Trial.Request, claim.Trial.Seats.Count - claim.From);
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
