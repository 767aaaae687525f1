<?php

namespace App;

use Illuminate\Console\Scheduling\Schedule;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Support\Facades\DB;
use Illuminate\Support\Facades\Storage;

function release(): int
{
    return (int) file_get_contents(base_path('release.txt'));
}

/** Reads an order's upload. It takes long enough that a release finds the worker in a job. */
class ShipOrder implements ShouldQueue
{
    public function __construct(public string $path)
    {
    }

    public function handle(): void
    {
        usleep(100000);
        $order = Storage::get($this->path);
        DB::table('shipments')->insert(['order' => $order, 'release' => release()]);
    }
}

class Console extends \Illuminate\Foundation\Console\Kernel
{
    protected function schedule(Schedule $schedule): void
    {
        $schedule->call(fn () => DB::table('ticks')->insert(['minute' => date('H:i')]));
    }
}
