<?php

use Illuminate\Http\Request;
use Illuminate\Support\Facades\DB;
use Illuminate\Support\Facades\Queue;
use Illuminate\Support\Facades\Route;
use Illuminate\Support\Facades\Storage;

Route::get('/', fn () => view('home', ['release' => App\release()]));

Route::post('/orders', function (Request $request) {
    $path = $request->file('order')->store('public');
    // Laravel syncs nothing, so a power cut could take an upload that it has acknowledged.
    foreach ([$path, 'public'] as $written) {
        abort_unless(fsync(fopen(Storage::path($written), 'r')), 500);
    }
    DB::table('orders')->insert(['order' => Storage::get($path)]);
    Queue::push(new App\ShipOrder($path));

    return '/storage/'.basename($path);
});

Route::get('/stored/rows', fn () => DB::table('orders')->pluck('order')->implode(' '));

Route::get('/stored/uploads', fn () => implode(
    ' ',
    array_map(fn ($path) => Storage::get($path), Storage::files('public')),
));

// By default, php-fpm cuts such a request off when it is told to stop.
Route::get('/slow', fn () => sleep(2));

Route::get('/report', fn () => [
    'waiting' => DB::table('jobs')->count(),
    'shipments' => DB::table('shipments')->get(),
    'ticks' => DB::table('ticks')->pluck('minute'),
    'migrations' => DB::table('migrations')->count(),
]);
