namespace DivCo.Cluster.Devices;

/// <summary>The order of the queue. In each group, the owner who has recently used the fewest devices comes first.</summary>
internal static class FairShare
{
    /// <summary>Each device that an owner has further ahead counts as this much use. So equal owners divide a group, and needn't take turns.</summary>
    private const double AheadWeight = 1.0 / 3;

    /// <summary>Returns the claims of all trials in their order, and gives each trial its own.</summary>
    /// <param name="trials">In the order of their arrival.</param>
    public static List<Claim> Order(
        IEnumerable<Contender> trials,
        IReadOnlyCollection<Device> devices,
        IEnumerable<RecentUse> uses,
        DateTimeOffset now
    )
    {
        var sizes = devices.CountBy(device => device.Group).ToDictionary();
        var means = uses.ToDictionary(use => (use.Owner, use.Group), use => use.GetMean(now));
        List<Claim> minimums =
        [
            .. trials.SelectMany(
                trial => trial.Groups,
                (trial, group) => new Claim(trial, group, 0, trial.Request.Min)
            ),
        ];
        List<Claim> growth = [];
        foreach (var own in minimums.GroupBy(claim => (claim.Trial.Request.Owner, claim.Group)))
        {
            var size = sizes.GetValueOrDefault(own.Key.Group, 1);
            var ahead = 0;
            var byPriority = own.GroupBy(claim => claim.Trial.Request.Priority);
            foreach (var peers in byPriority.OrderByDescending(peers => peers.Key))
            {
                var further = ListGrowth(peers, size);
                growth.AddRange(further);
                ahead = SetShares([.. peers, .. further], ahead, means.GetValueOrDefault(own.Key), size);
            }
        }

        var queue = minimums
            .Concat(Alternate(growth))
            .OrderBy(claim => (-claim.Trial.Request.Priority, !claim.Trial.Request.MustRunAlone))
            .ThenBy(claim => (!claim.KeepsItsTurn, claim.Share))
            .ToList();
        var lastRunning = queue.FindLastIndex(claim => claim is { IsGrowth: false, Trial.HasLease: true });
        foreach (var (index, claim) in queue.Index())
        {
            claim.Place = index + 1;
            claim.IsSpare = index > lastRunning;
            claim.Trial.Claims.Add(claim);
        }

        return queue;
    }

    /// <summary>Returns the larger sizes of an owner's ranges. The trial with the fewest workers grows first.</summary>
    private static List<Claim> ListGrowth(IEnumerable<Claim> minimums, int groupSize)
    {
        List<Claim> growth = [];
        var ahead = 0;
        foreach (var minimum in minimums)
        {
            // A long queue would have many claims that can't be met. If such a trial starts after all, it grows a little later.
            var trial = minimum.Trial;
            var most = trial.HasLease || ahead < groupSize ? CountMostWorkers(trial, groupSize) : 0;
            for (var workers = minimum.To; workers < most; workers = growth[^1].To)
            {
                growth.Add(new(trial, minimum.Group, workers, trial.Request.FindNextSize(workers)));
            }

            ahead += minimum.Devices;
        }

        return [.. growth.OrderBy(claim => claim.From)];
    }

    /// <summary>Sets the shares of an owner's claims of one priority, which keep their order. Returns the devices ahead of the next claim.</summary>
    /// <remarks>The devices get the places that they'd have if each trial insisted on its most workers. So a range never gets its owner less.</remarks>
    private static int SetShares(List<Claim> claims, int ahead, double use, int groupSize)
    {
        var wholeAhead = ahead;
        var whole = 0;
        foreach (var claim in claims)
        {
            while (!claims[whole].IsGrowth && wholeAhead + CountMostDevices(claims[whole]) <= ahead)
            {
                wholeAhead += CountMostDevices(claims[whole++]);
            }

            var counted = CountUse(claim, use, groupSize);
            claim.OwnerUse = use;
            claim.Ahead = ahead;
            claim.Share = counted + (AheadWeight * wholeAhead);
            claim.ShareAlone = counted + (AheadWeight * ahead);
            ahead += claim.Devices;
        }

        for (var index = claims.Count - 1; index > 0; index--)
        {
            claims[index - 1].Share = Math.Min(claims[index - 1].Share, claims[index].Share);
            claims[index - 1].ShareAlone = Math.Min(claims[index - 1].ShareAlone, claims[index].ShareAlone);
        }

        return ahead;

        int CountMostDevices(Claim claim) => CountMostWorkers(claim.Trial, groupSize) * claim.Trial.Request.Threads;
    }

    /// <summary>Returns the owner's use as it counts for a claim. Devices only change hands for a clear difference, because pauses cost time.</summary>
    /// <remarks>
    /// Running workers have one turn for free. For new ones, the use counts up to twice, by the part of the group that they need.
    /// Nobody's use is 0 there, so among newcomers the smaller trial goes first.
    /// </remarks>
    private static double CountUse(Claim claim, double use, int groupSize) =>
        claim.Trial.IsRunning(claim)
            ? use - (claim.Devices * RecentUse.Weigh(claim.Trial.Turn))
            : (use + RecentUse.Negligible) * (1 + ((double)claim.Devices / groupSize));

    /// <summary>Lets the ranges of several owners grow in turns, worker by worker. They then divide a group, instead of taking it from each other.</summary>
    private static List<Claim> Alternate(List<Claim> growth)
    {
        var ordered = growth.OrderBy(claim => claim.ShareAlone).ToList();
        foreach (var rivals in ordered.GroupBy(claim => (claim.Group, claim.Trial.Request.Priority)))
        {
            foreach (var (earlier, later) in rivals.Zip(rivals.Skip(1)))
            {
                later.Share = Math.Max(later.Share, earlier.Share);
            }
        }

        return ordered;
    }

    /// <summary>Held workers always count, because a pool that has just restarted doesn't know all devices yet.</summary>
    private static int CountMostWorkers(Contender trial, int groupSize) =>
        Math.Clamp(Math.Max(trial.Held.Count, groupSize / trial.Request.Threads), trial.Request.Min, trial.Request.Max);
}
