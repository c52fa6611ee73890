// The C# client of the benchmark: client SERVER download TRIAL FOLDER, or client SERVER repeat SWEEP NEW_ID.
#:project ../../../src/DivCo.Client
#:property PublishAot=false

using DivCo.Api.V1;
using DivCo.Client;

using var cluster = new ClusterClient(new Uri(args[0]));
if (args[1] == "download")
{
    await cluster.DownloadAsync(args[2], to: args[3]);
    return 0;
}

var earlier = await cluster.GetSweepAsync(args[2]);
await cluster.SubmitAsync(args[3], earlier.Spec);
var sweep = await cluster.FollowAsync(args[3]).LastAsync();
Console.WriteLine(sweep.Status.Reason);
return sweep.Status.State == State.Succeeded ? 0 : 1;
